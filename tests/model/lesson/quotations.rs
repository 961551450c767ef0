//! A step's `refused` may quote the wording of an earlier release.

use super::Lab;

/// Whether a step that expects this quotation passes when its command fails with this message.
fn passes(quotation: &str, failure: &str) -> bool {
    let mut lab = Lab::live(&format!("[[step]]\ndo = \"stop p\"\nrefused = {quotation:?}"), false);
    let (id, _) = lab.actions.pop().unwrap();
    lab.done(id, Err(failure.to_owned()));
    lab.script().results[0].ok
}

#[test]
fn quotation_may_include_the_systems_error_number() {
    let failure = "can't connect to 127.0.0.1:5432: Connection refused";
    assert!(passes("Connection refused (os error 111)", failure));
    assert!(!passes("Broken pipe (os error 32)", failure));
    assert!(!passes(" (os error 32)", failure));
}

#[test]
fn quotation_may_have_the_released_wording_of_a_runtimes_failure() {
    let failure = "stop p: did not stop within 30 s (it may still be stopping) (kill p)";
    assert!(passes("not stopped after 30 s", failure));
    assert!(!passes("not stopped after 10 s", failure));
}

#[test]
fn quotation_may_have_any_of_a_messages_earlier_wordings() {
    assert!(passes("p does not answer", "p isn't responding"));
    assert!(passes("p doesn't answer", "p isn't responding"));
}
