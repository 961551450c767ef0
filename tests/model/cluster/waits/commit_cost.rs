//! The commit latency on the screen, and the measured effect of a change.

use insta::assert_snapshot;
use replab_cluster::work::commit_cost::Latency::{self, Blocked, Micros};
use replab_data::outcome::OpOutput;
use replab_data::work::writer::WriterPulse;
use replab_lab::messages::Msg;

use crate::support::simulated::Lab;
use crate::ui::screens::{picture, view};

const ANY_1: &str = "ANY 1 (s1, s2)";
const ANY_2: &str = "ANY 2 (s1, s2)";

/// Four seconds under this rule, in which the writer reports these medians in turn.
fn write(lab: &mut Lab, rule: &str, medians_us: &[u64]) {
    for us in medians_us.iter().cycle().take(16) {
        lab.wait_ms(250);
        lab.observe_all(rule, &[]);
        lab.msg(Msg::Pulse(WriterPulse {
            interval_us: 250_000,
            commits: 5,
            p50_us: Some(*us),
            connected: 4,
            ..WriterPulse::default()
        }));
    }
}

fn measured_lab() -> Lab {
    let mut lab = Lab::live(2);
    write(&mut lab, ANY_1, &[1_200]);
    lab
}

/// The latencies before and after, and whether their difference is noise.
fn effect(lab: &Lab) -> Option<(Latency, Latency, bool)> {
    let effect = lab.model.first_group().measured_effect()?;
    Some((effect.before, effect.after, effect.is_noise))
}

#[test]
fn effect_of_a_new_rule_is_shown_at_every_size_until_it_is_old() {
    let mut lab = measured_lab();
    assert_eq!(effect(&lab), None);
    write(&mut lab, ANY_2, &[81_000]);
    assert_eq!(effect(&lab), Some((Micros(1_200), Micros(81_000), false)));

    let mut rows = Vec::new();
    for size in [(60, 16), (80, 24), (160, 45)] {
        let screen = picture(&lab.model, &view(), size);
        rows.extend(
            screen
                .lines()
                .take(5)
                .filter(|row| row.contains("81 ms"))
                .map(str::to_owned),
        );
    }
    assert_snapshot!(rows.join("\n"));

    for _ in 0..15 {
        write(&mut lab, ANY_2, &[81_000]);
    }
    assert_eq!(effect(&lab), None);
}

#[test]
fn small_or_unsteady_differences_are_noise() {
    for (medians, is_noise) in [(&[1_400][..], true), (&[1_000, 3_000, 3_000], true), (&[2_000], false)] {
        let mut lab = measured_lab();
        lab.command("commit remote_apply");
        write(&mut lab, ANY_1, medians);
        assert_eq!(effect(&lab).unwrap().2, is_noise, "{medians:?}");
    }
}

#[test]
fn nothing_is_claimed_if_something_else_has_changed_too() {
    for other in [
        "commit remote_apply",
        "clients 32",
        "rate max",
        "write 100",
        "sql p CHECKPOINT",
    ] {
        let mut lab = measured_lab();
        lab.command(other);
        write(&mut lab, ANY_2, &[81_000]);
        assert_eq!(effect(&lab), None, "{other}");
    }
}

#[test]
fn blocked_commits_do_not_show_the_last_latency() {
    let mut lab = measured_lab();
    lab.command("cut p | s1 s2");
    lab.complete_last(OpOutput::Plain);
    for age_ms in (750..4_000).step_by(250) {
        lab.wait_ms(250);
        lab.observe_all(ANY_1, &[]);
        lab.in_flight(&[age_ms]);
        assert_eq!(lab.model.first_group().commit_latency(), Some(Blocked));
    }
    assert_eq!(effect(&lab), Some((Micros(1_200), Blocked, false)));
}

#[test]
fn slow_commits_are_not_blocked_and_old_ones_are_forgotten() {
    let mut lab = measured_lab();
    write(&mut lab, ANY_1, &[800_000]);
    lab.in_flight(&[700]);
    assert_eq!(lab.model.first_group().commit_latency(), Some(Micros(800_000)));

    lab.in_flight(&[]);
    lab.wait_ms(3_000);
    assert_eq!(lab.model.first_group().commit_latency(), None);
}

#[test]
fn effect_follows_a_latency_that_keeps_growing() {
    let mut lab = measured_lab();
    write(&mut lab, ANY_2, &[645_000]);
    write(&mut lab, ANY_2, &[1_300_000]);
    assert_eq!(effect(&lab), Some((Micros(1_200), Micros(1_300_000), false)));
}
