//! However a lab exits, the terminal is restored and nothing is left.

use super::{End, SMALL, acked, coming_up, end, leave, sandbox};
use crate::kit::house::{Ground, House};
use crate::kit::terminal::Terminal;

use rustix::process::Signal;

fn report(house: &House) -> serde_json::Value {
    serde_json::from_slice(&std::fs::read(house.path().join("report.json")).unwrap()).unwrap()
}

/// On any exit, nodes are healed and read for the report, and the exit code reflects the result.
#[test]
#[ignore = "long: the full set runs it"]
fn a_lab_that_is_left_is_judged_for_its_report() {
    let Some(house) = House::on(Ground::Process) else { return };
    let file = house.path().join("report.json").display().to_string();
    for signal in [None, Some((Signal::TERM, 143))] {
        let mut terminal = Terminal::start(&house, &["up", "--report", &file], SMALL);
        terminal.until("acknowledged writes", |s| (acked(s)? > 5).then_some(()));
        terminal.command("cut p s1");
        match signal {
            None => leave(&house, &mut terminal),
            Some((signal, code)) => {
                terminal.signal(signal);
                assert_eq!(terminal.exit(), code);
            }
        }
        let report = report(&house);
        let nodes = report["nodes"].as_array().unwrap();
        let whole = nodes.iter().filter(|n| n["missing"] == 0 && n["present"].as_u64() > Some(5)).count();
        assert!(report["verdict"] == "sound" && report["read_at_ms"].is_u64() && whole == 3, "{report:#}");
    }
    let words = ["up", "--set", "no_such_setting=1", "--report", &file];
    let mut terminal = Terminal::start(&house, &words, SMALL);
    terminal.until_text("\"no_such_setting\"");
    terminal.keys("q");
    terminal.until_text("clean up and quit");
    terminal.keys("\r");
    assert_eq!(terminal.exit(), 4, "as without a screen");
    assert!(report(&house)["error"].is_string());
}

const ENDS: [End; 4] = [End::CtrlC, End::Signal(Signal::TERM, 143), End::Signal(Signal::HUP, 129), End::Window];

/// Each exit method, during or after startup: one of the two here, both in the extended suite.
fn however_it_ends(ground: Ground, both: bool) {
    for (number, how) in ENDS.into_iter().enumerate() {
        let Some(house) = House::on(ground) else { return };
        if both || number % 2 == 0 {
            let mut terminal = sandbox(&house, SMALL);
            assert_eq!(house.labs_of(terminal.pid()).len(), 1);
            end(&house, &mut terminal, how);
        }
        if !both && number % 2 == 0 {
            continue;
        }
        // Many nodes take their time to come up: it is ended in the middle of that.
        let mut terminal = Terminal::start(&house, &["up", "--standbys", "8"], SMALL);
        terminal.until("bring-up", |s| coming_up(s).then_some(()));
        end(&house, &mut terminal, how);
    }
}

/// The window closes while keys are still being handled: end of input must not block shutdown. This is a race: without a reader thread, about
/// one run in thirty hung.
#[test]
#[ignore = "long: the full set runs it"]
fn a_window_that_closes_under_ones_hands_holds_nothing_up() {
    let Some(house) = House::on(Ground::Process) else { return };
    for _ in 0..10 {
        let mut terminal = sandbox(&house, SMALL);
        end(&house, &mut terminal, End::WindowAndKeys);
    }
}

#[test]
fn however_it_ends_nothing_is_left() {
    however_it_ends(Ground::Process, false);
}

#[test]
#[ignore = "long: the full set runs it"]
fn however_it_ends_nothing_is_left_of_processes() {
    however_it_ends(Ground::Process, true);
}

#[test]
#[ignore = "long: the full set runs it"]
fn however_it_ends_nothing_is_left_in_docker() {
    however_it_ends(Ground::Docker(18), true);
}
