//! The row that the user writes with `1`: when it is marked, and what each server is said to return.

use replab_cluster::effect::Effect;
use replab_cluster::work::marked_write::Visibility::{self, CommitWaiting, NotVisible, Unknown, Visible};
use replab_data::WriteId;
use replab_data::nodes::sample::{NodeState, Role};
use replab_data::work::write_ids::{Ack, IdRange};
use replab_lab::messages::Msg;

use crate::support::simulated::{Lab, name, sample, standby};
use crate::ui::screens::{picture, view};

const ID: WriteId = WriteId { client: 1, seq: 1 };
const RANGE: IdRange = IdRange {
    client: 1,
    first: 1,
    last: 1,
};
const LESSON: &str = "title = \"t\"\nsummary = \"s\"\n[[step]]\nsay = \"Read this.\"\n";

fn running(lesson: Option<&str>) -> Lab {
    let mut lab = Lab::opened(2, lesson, 0);
    lab.finish_startup();
    lab.observe("p", sample(Role::Primary, 100));
    lab.observe("s1", standby(100));
    lab.observe("s2", standby(100));
    lab
}

/// A sandbox in which the marked write has been sent, and its commit hasn't returned.
fn with_pending_write() -> Lab {
    let mut lab = running(None);
    assert_eq!(lab.command("write 1"), [Effect::MarkedWrite]);
    lab.msg(Msg::Tried(vec![RANGE]));
    assert_eq!(lab.msg(Msg::Marked(ID)), [Effect::FindWrite(Some(ID))]);
    lab
}

fn answer(lab: &mut Lab, answers: [Option<bool>; 3]) {
    for (node, is_found) in ["p", "s1", "s2"].into_iter().zip(answers) {
        lab.msg(Msg::Found(ID, name(node), is_found));
    }
}

fn visibility(lab: &Lab) -> Vec<Visibility> {
    let model = lab.model.first_group();
    let marked = lab.model.shared.marked_write.as_ref().unwrap();
    model
        .nodes
        .iter()
        .map(|node| marked.visibility_on(node, model.state()))
        .collect()
}

#[test]
fn only_a_single_write_in_a_sandbox_is_marked() {
    assert_eq!(running(None).command("write 2"), [Effect::Burst(2)]);
    assert_eq!(running(Some(LESSON)).command("write 1"), [Effect::Burst(1)]);
    assert_eq!(
        with_pending_write().command("write 1"),
        [Effect::Burst(1)],
        "the first is waiting"
    );
}

#[test]
fn visibility_comes_from_the_answers_and_not_from_the_positions() {
    let mut lab = with_pending_write();
    assert_eq!(visibility(&lab), [Unknown; 3]);
    answer(&mut lab, [Some(false), Some(false), Some(true)]);
    assert_eq!(visibility(&lab), [CommitWaiting, NotVisible, Visible]);
    for (width, height) in [(80, 24), (120, 30)] {
        insta::assert_snapshot!(
            format!("waiting_{width}x{height}"),
            picture(&lab.model, &view(), (width, height))
        );
    }

    lab.msg(Msg::Wrote(vec![(RANGE, Ack::Acked)]));
    answer(&mut lab, [Some(true), None, Some(true)]);
    lab.state("s2", NodeState::Frozen);
    assert_eq!(visibility(&lab), [Visible, Unknown, Unknown]);

    lab.msg(Msg::Found(WriteId { seq: 2, ..ID }, name("s1"), Some(true)));
    assert_eq!(visibility(&lab)[1], Unknown, "that is another write");
}

#[test]
fn the_mark_and_its_queries_end_a_while_after_all_servers_agree() {
    let mut lab = with_pending_write();
    lab.msg(Msg::Wrote(vec![(RANGE, Ack::Acked)]));
    answer(&mut lab, [Some(true), Some(false), Some(true)]);
    lab.wait_ms(60_000);
    assert!(lab.model.shared.marked_write.is_some());

    answer(&mut lab, [Some(true); 3]);
    lab.wait_ms(5_000);
    assert!(lab.model.shared.marked_write.is_some());
    lab.at += 20_000_000;
    assert!(lab.msg(Msg::Tick).contains(&Effect::FindWrite(None)));
    assert_eq!(lab.model.shared.marked_write, None);
}

#[test]
fn a_reset_ends_the_queries() {
    assert!(with_pending_write().command("reset").contains(&Effect::FindWrite(None)));
}
