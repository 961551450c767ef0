//! Typed passwords are masked in every message, and restored for the servers.

use proptest::prelude::*;
use replab_model::OpId;
use replab_model::cluster::command::action::Action;
use replab_model::cluster::command::{Command, CommandOrigin};
use replab_model::cluster::messages::{Effect, LabConfig, Msg, OpOutcome, OpOutput};
use replab_model::cluster::nodes::sample::{LogLine, NodeObservation, Observation};
use replab_model::vocabulary::passwords::without_passwords;
use replab_recording::PasswordMask;

use crate::support::lesson_lab::name;

/// Masks a `shell` command, and returns its script. The server must get what was typed.
fn type_in(mask: &mut PasswordMask, text: &str) -> String {
    let mut command: Command = format!("shell p {text}").parse().unwrap();
    let typed = command.shell_script().unwrap().to_owned();
    mask.mask_command(&mut command);
    let masked = command.shell_script().unwrap().to_owned();

    let action = |script| {
        Effect::Run(
            OpId(1),
            Action::Shell {
                node: name("p"),
                script,
            },
        )
    };
    let mut effect = action(masked.clone());
    mask.restore(&mut effect);
    assert_eq!(effect, action(typed));
    masked
}

/// What is left of a text as a program's output, and as a line of the log.
fn echo(mask: &mut PasswordMask, text: &str) -> [bool; 2] {
    let outcome = OpOutcome {
        result: Ok(OpOutput::Printed(text.to_owned())),
        steps: Vec::new(),
    };
    let log = NodeObservation::Log(vec![LogLine::new("LOG", text)]);
    [
        Msg::Done(OpId(1), outcome),
        Msg::Observed(Observation::Node(name("p"), log)),
    ]
    .map(|mut msg| mask.mask(&mut msg))
}

#[test]
fn every_form_is_masked_and_keeps_its_syntax() {
    for (before, password, after) in [
        ("CREATE ROLE a PASSWORD '", "x y", "' LOGIN"),
        ("alter user a with encrypted password'", "it''s", "';"),
        ("ALTER ROLE a PASSWORD E'", r"a\tb", "'"),
        ("ALTER ROLE a PASSWORD U&'", r"d\0061t", "'"),
        ("ALTER ROLE a PASSWORD $$", "a'b", "$$ LOGIN"),
        ("ALTER ROLE a PASSWORD $pw$", "a$$b", "$pw$ LOGIN"),
        ("ALTER ROLE a PASSWORD /* new */\n -- really\n'", "abc", "'"),
        ("ALTER ROLE a PASSWORD '", "abc'\n'def", "' LOGIN"),
        ("ALTER ROLE a PASSWORD \"", "a b", "\";"),
        ("ALTER ROLE a PASSWORD ", "abc", ";"),
        ("DO 'BEGIN ALTER ROLE a PASSWORD ''", "abc", "''; END'"),
        (r#"psql -c "ALTER ROLE a PASSWORD \$\$"#, "abc", r#"\$\$""#),
        (r"psql -c 'ALTER ROLE a PASSWORD '\''", "abc", r"'\'''"),
        ("OPTIONS (user 'a', \"password\" '", "abc", "')"),
        ("CONNECTION 'host=a password=", "a;b&c", "' PUBLICATION p"),
        ("CONNECTION 'host=a password = ''", "a b", "'' port=1'"),
        ("CONNECTION $$host=a sslpassword=", r"a\ b", "$$"),
        ("dblink('password=", "abc", "','SELECT 1')"),
        ("psql 'postgresql://a:", "p%40s@s", "@host/db'"),
        ("psql postgres://host/db?password=", "abc", "&user=a"),
        ("PGPASSWORD=", "abc", " psql"),
        ("export PGPASSWORD=", "abc", ";psql"),
        ("PGPASSWORD='", r#"a'"'"'b"#, "' psql"),
        ("ALTER ROLE a PASSWORD E'", r"a\'b", "' LOGIN"),
        ("ALTER ROLE a PASSWORD '", r"ab\", "' LOGIN"),
        ("/* it's new */ CREATE  ROLE a PASSWORD'", "abc", "'"),
        ("ALTER USER a SET PASSWORD TO '", "abc", "'"),
        ("ALTER USER a PASSWORD ", "‘abc’", ";"),
        (r"EXECUTE E'CREATE ROLE a PASSWORD \'", "abc", r"\''"),
        (r"CONNECTION E'host=a password=\'", "a b", r"\''"),
        ("CONNECTION $c$host=a password=", "abc", "$c$"),
        ("CONNECTION 'postgresql://a:", "two words", "@host/db'"),
        ("echo 'db:5432:my db:ada@example.com:", "abc", "'"),
        ("echo db:5432:db:ada:", "xyz", ">>file"),
        ("export PGPASSWORD=\"", "a b", "\"; psql"),
        ("echo '*:*:*:a:", "a b:c", "' >> ~/.pgpass"),
        ("echo localhost:5432:db:a:", "abc", " >> ~/.pgpass"),
    ] {
        let masked = type_in(&mut PasswordMask::default(), &format!("{before}{password}{after}"));
        assert_eq!(masked, format!("{before}hidden_password_1{after}"));
    }
}

#[test]
fn texts_without_a_password_stay_as_they_are() {
    for text in [
        "ALTER ROLE a PASSWORD NULL",
        "ALTER ROLE a PASSWORD '';",
        "SET password_encryption = 'md5'",
        "SELECT 'wrong password', 'x'",
        "SELECT password FROM users",
        "UPDATE users SET password = NULL, old_password=crypt(a, b)",
        "UPDATE users SET a=1,password=NULL",
        "SELECT 1 FROM u JOIN v ON (u.password = v.password)",
        "CREATE ROLE a; CREATE TABLE t (id int, password text)",
        "SELECT 'http://host:8080/a@b'",
        "password authentication failed for user \"a\"",
        "User \"a\" has no password assigned.",
        "psql postgresql://a@host:5432/db",
        "psql host=2001:4860:abcd:ef:1 at 12:30:45",
        "SELECT '1'::text::int::text::int",
    ] {
        assert_eq!(without_passwords(text), text);
    }
}

#[test]
fn an_echo_is_masked_unless_the_lab_needs_the_word() {
    for (password, text, in_output_and_log) in [
        ("hunter2", "near hunter2, I think", [true, true]),
        ("hunter2", "hunter22", [false, false]),
        ("it''s-mine", "it's-mine!", [true, true]),
        ("p%40ssword", "p@ssword is wrong", [true, true]),
        ("recovery", "near \"'recovery'\"", [true, true]),
        ("recovery", "consistent recovery state", [true, false]),
        ("postgres", "role \"postgres\"", [false, false]),
        ("shop", "role \"shop\"", [false, false]),
        ("on", "'on'", [false, false]),
        ("replab", "replab.items", [false, false]),
        ("orders", "orders", [false, false]),
        ("hunter2", r"one\nhunter2", [true, true]),
    ] {
        let mut mask = PasswordMask::default();
        type_in(&mut mask, "CREATE TABLE orders ()");
        type_in(&mut mask, &format!("CREATE ROLE shop PASSWORD '{password}'"));
        assert_eq!(echo(&mut mask, text), in_output_and_log, "{password} in {text}");
    }
}

#[test]
fn a_known_passphrase_is_masked_whole_where_it_has_no_quotes() {
    let mut mask = PasswordMask::default();
    type_in(&mut mask, "OPTIONS (password 'correct horse')");
    assert_eq!(
        type_in(&mut mask, "echo password=correct horse"),
        "echo password=hidden_password_1"
    );
}

#[test]
fn a_lesson_keeps_its_own_passwords_and_never_gets_a_typed_one() {
    let lesson = r#"
        title = "T"
        summary = "S"
        step = [{ sql = "CREATE ROLE a PASSWORD 'secret'", on = "p" }, { sql = "SELECT 'hidden_password_1'", on = "p" }]
    "#;
    let mut open = Msg::Open(Box::new(LabConfig {
        script: Some(replab_scenario::parse("t", lesson).unwrap().script),
        ..LabConfig::default()
    }));
    let mut mask = PasswordMask::default();
    assert!(!mask.mask(&mut open));

    assert_eq!(type_in(&mut mask, "PGPASSWORD=secret psql"), "PGPASSWORD=secret psql");
    assert_eq!(
        type_in(&mut mask, "PGPASSWORD=mine psql"),
        "PGPASSWORD=hidden_password_2 psql"
    );
    type_in(&mut mask, "echo hidden_password_1");
}

#[test]
fn every_command_with_free_text_is_masked_and_can_be_read_again() {
    for text in [
        "sql p:one ALTER ROLE a PASSWORD 'madeup1'",
        "ddl ALTER ROLE a PASSWORD 'madeup1'",
        "watch SELECT dblink('password=madeup1', 'SELECT 1')",
        "set primary_conninfo 'host=p password=madeup1' on s1",
        "file s1 postgresql.conf primary_conninfo = 'host=p password=madeup1'",
        "file s1 postgresql.conf primary_conninfo = 'host=p password=\"madeup1'",
        "exam crash host=p password=madeup1",
    ] {
        let mut msg = Msg::Command(text.parse().unwrap(), CommandOrigin::User);
        assert!(PasswordMask::default().mask(&mut msg));
        let recorded = serde_json::to_string(&msg).unwrap();
        assert!(!recorded.contains("madeup1"), "{recorded}");
        assert_eq!(serde_json::from_str::<Msg>(&recorded).unwrap(), msg);
    }
}

proptest! {
    #[test]
    fn the_server_gets_what_was_typed(
        texts in prop::collection::vec(r#"x(password|PASSWORD | |=|'|''|"|\$\$|\\|://|:|@|\*|abcd|hidden|create role |e|pg|;|:1:a:b:|_1|1|ü|\n){0,14}"#, 1..4)
    ) {
        let mut mask = PasswordMask::default();
        for text in texts {
            type_in(&mut mask, &text);
        }
    }
}
