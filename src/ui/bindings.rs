//! All keys of the main screen, one row each: what it is called, what it does, and how the help says it. The hint line, the help,
//! docs/keys.md and the dispatch of keys (`input`) all read this table.

use crate::keys::{EJECT, Intent, Key};
use crate::model::Stage;
use crate::model::commands::{Command, HandoverCommand, LabCommand, MemberCommand, Power, WorkloadCommand};
use crate::ui::windows::{
    client::ClientWindow, command::CommandWindow, confirm::ConfirmWindow, contents::ContentsWindow, help::HelpWindow,
    link::LinkWindow, rule::RuleWindow, shared_rows::SharedRowsWindow, steps::StepsWindow, verdict::VerdictWindow,
    writer::WriterWindow,
};
use acts::{
    add, auto, back, cancel, copy, cut, details, files, follow, freeze, heal_all, hint, leave, logs, mouse, name,
    next_group, next_lesson, next_level, next_rule, next_step, on_off, page, replay, reread, sql, step, turn,
};
use row::{Does, Group, Row};

pub(super) mod acts;
pub(super) mod how;
pub mod row;

/// What a key makes, or why it can't.
pub(super) type Made<T> = Result<T, String>;

const fn row(keys: &'static [Key], label: &'static str, group: Group, hint: u8, help: &'static str, does: Does) -> Row {
    Row { keys, label, help, group, hint, does }
}

use Does::{Act, Look, Open, Send};
use Key::Char as C;

/// All keys of the main screen.
pub const TABLE: &[Row] = &[
    row(
        &[C('k')],
        "kill",
        Group::Node,
        2,
        "kill it, as a crash would (SIGKILL)",
        Act(|m, v| Ok(Power::Kill.of(name(m, v)?))),
    ),
    row(&[C('f')], "freeze", Group::Node, 3, "freeze it (connected, but silent), or thaw it", Act(freeze)),
    row(&[C('x')], "cut", Group::Node, 4, "cut the link to its upstream (silent, both ways), or heal it", Act(cut)),
    row(
        &[C('p')],
        "promote",
        Group::Node,
        5,
        "make this standby a primary; the rule doesn't move with it",
        Act(|m, v| Ok(HandoverCommand::Promote(name(m, v)?).into())),
    ),
    row(&[C('o')], "stop", Group::Node, 11, "off and on: shut it down cleanly, or start it", Act(on_off)),
    row(
        &[C('z')],
        "replay",
        Group::Node,
        0,
        "pause replay on this standby (it goes on receiving), or resume it",
        Act(replay),
    ),
    row(
        &[C('n')],
        "link",
        Group::Node,
        0,
        "its links: cut one way, refuse, slow, throttle, isolate, heal; their traffic",
        Open(|m, v| Ok(Box::new(LinkWindow::new(name(m, v)?)))),
    ),
    row(
        &[C('j')],
        "rejoin",
        Group::Node,
        0,
        "bring it back as a standby: by pg_rewind, else by pg_basebackup (asks)",
        Act(|m, v| Ok(MemberCommand::Rejoin { node: name(m, v)?, way: None }.into())),
    ),
    row(
        &[C('P')],
        "switchover",
        Group::Node,
        0,
        "hand the primary's part over to this standby, planned: nothing is lost",
        Act(|m, v| Ok(HandoverCommand::Switchover(name(m, v)?).into())),
    ),
    row(&[C('F')], "follow", Group::Node, 0, "repoint this standby to another upstream", Open(follow)),
    row(&[C('a')], "add", Group::Node, 14, "add a standby that follows it, by pg_basebackup", Act(add)),
    row(
        &[C('d')],
        "remove",
        Group::Node,
        0,
        "take it away with all its data (asks)",
        Act(|m, v| Ok(MemberCommand::Remove(name(m, v)?).into())),
    ),
    row(&[C('i')], "SQL", Group::Node, 16, "run SQL on it", Open(sql)),
    row(
        &[C('e')],
        "files",
        Group::Node,
        0,
        "which lines of its files differ from PostgreSQL's defaults, and what each means",
        Send(files),
    ),
    row(&[C('L')], "logs", Group::Node, 15, "its server log", Open(|m, v| logs(m, v, false))),
    row(&[C('/')], "find", Group::Node, 0, "its server log, filtered", Open(|m, v| logs(m, v, true))),
    row(
        &[C('S')],
        "rule",
        Group::Rule,
        6,
        "the next rule: off, FIRST 1, FIRST 2, ANY 1, with the standbys there are",
        Act(next_rule),
    ),
    row(
        &[C('s')],
        "edit rule",
        Group::Rule,
        12,
        "edit the synchronous rule, with what it means",
        Open(|m, _| Ok(Box::new(RuleWindow::new(m)))),
    ),
    row(
        &[C('l')],
        "commit level",
        Group::Rule,
        0,
        "the next synchronous_commit of the writer: off, local, remote_write, on, remote_apply",
        Act(|m, _| Ok(next_level(m))),
    ),
    row(
        &[C('c')],
        "cancel",
        Group::Rule,
        0,
        "cancel the commits that wait for a standby; they stay committed on the primary",
        Act(cancel),
    ),
    row(
        &[C('w')],
        "writer",
        Group::Writes,
        7,
        "clients, rate and level of the writer",
        Open(|_, _| Ok(Box::new(WriterWindow { line: 0 }))),
    ),
    row(
        &[C('W')],
        "pause",
        Group::Writes,
        0,
        "pause the writer, or let it go on",
        Act(|m, _| Ok(if m.writer.plan.paused { WorkloadCommand::Resume } else { WorkloadCommand::Pause }.into())),
    ),
    row(&[C('1')], "one write", Group::Writes, 13, "one write now", Act(|_, _| Ok(WorkloadCommand::Write(1).into()))),
    row(
        &[C('!')],
        "burst",
        Group::Writes,
        0,
        "a burst of 100 writes",
        Act(|_, _| Ok(WorkloadCommand::Write(100).into())),
    ),
    row(
        &[C('v')],
        "verify",
        Group::Writes,
        10,
        "read every node: which acknowledged writes are lost or stranded",
        Act(|_, _| Ok(Command::VERIFY)),
    ),
    row(
        &[C('T')],
        "client",
        Group::Writes,
        0,
        "what one client sent, and what came back, warnings too",
        Open(|_, _| Ok(Box::new(ClientWindow { up: 0 }))),
    ),
    row(
        &[C('V')],
        "verdict",
        Group::Writes,
        0,
        "the last verdict, node by node: present, missing, stranded",
        Open(|m, _| {
            m.verification.as_ref().ok_or("no node was read yet: v reads them")?;
            Ok(Box::new(VerdictWindow))
        }),
    ),
    row(
        &[C('G')],
        "copies",
        Group::Writes,
        0,
        "the rows that groups share: compare them, make a conflict, settle it",
        Open(|m, _| {
            let shares = m.inflows().next().is_some();
            let why = "no other group's writes come to this one; `replab up --masters 2` opens a lab with two that share rows";
            if shares { Ok(Box::new(SharedRowsWindow::default())) } else { Err(why.to_owned()) }
        }),
    ),
    row(&[C(' '), C('.')], "next", Group::Lesson, 1, "go on with the lesson", Send(next_step)),
    row(
        &[C('2'), C('3'), C('4'), C('5'), C('6'), C('7'), C('8'), C('9')],
        "answer",
        Group::Lesson,
        0,
        "answer the lesson's question; while one is asked, 1 does that too",
        Send(|_, _| Err("no question is asked now".to_owned())),
    ),
    row(&[C('H')], "hint", Group::Lesson, 0, "a hint, where the lesson has one for this step", Send(hint)),
    row(&[Key::Backspace], "reread", Group::Lesson, 0, "back to the text before, to read it once more", Send(reread)),
    row(
        &[C('['), C(']')],
        "chapter",
        Group::Lesson,
        0,
        "to the beginning of this chapter, or to the next one; the cluster is made anew and taken there",
        Send(|m, _| {
            Err(if m.shared.script.is_none() { "no lesson plays" } else { "there is no chapter after this one" }
                .to_owned())
        }),
    ),
    row(
        &[C('A')],
        "auto-play",
        Group::Lesson,
        0,
        "let the lesson go on by itself after a reading time, or wait again; questions always wait",
        Send(auto),
    ),
    row(
        &[C('<'), C('>')],
        "speed",
        Group::Lesson,
        0,
        "slower or faster auto-play: 0.5 to 4 times the usual reading pace",
        Send(|m, _| if m.shared.script.is_none() { Err("no lesson plays".to_owned()) } else { Ok(None) }),
    ),
    row(
        &[C('C')],
        "contents",
        Group::Lesson,
        0,
        "all steps: what is done, where the lesson is, what comes; Enter goes to a step",
        Open(|m, _| {
            m.shared.script.as_ref().ok_or("no lesson plays")?;
            Ok(Box::new(ContentsWindow { picked: None }))
        }),
    ),
    row(
        &[C('N')],
        "next lesson",
        Group::Lesson,
        0,
        "after the end: close this lab and open the next lesson",
        Send(next_lesson),
    ),
    row(&[C('X')], "leave", Group::Lesson, 0, "leave the lesson (the lab stays), or come back to it", Send(leave)),
    row(&[Key::Up, Key::Left], "up", Group::Look, 0, "the node, entry or line before", Look(|m, v| step(m, v, -1))),
    row(&[Key::Down, Key::Right], "down", Group::Look, 0, "the node, entry or line after", Look(|m, v| step(m, v, 1))),
    row(
        &[Key::PageUp],
        "page up",
        Group::Look,
        0,
        "a page up; during a lesson, in its text",
        Look(|m, v| page(m, v, -1)),
    ),
    row(
        &[Key::PageDown],
        "page down",
        Group::Look,
        0,
        "a page down; during a lesson, in its text",
        Look(|m, v| page(m, v, 1)),
    ),
    row(&[Key::Home], "first", Group::Look, 0, "the first one", Look(|m, v| step(m, v, -10_000))),
    row(&[Key::End], "last", Group::Look, 0, "the last one, and follow what comes", Look(|m, v| step(m, v, 10_000))),
    row(
        &[Key::Tab],
        "next panel",
        Group::Look,
        0,
        "focus the next panel; where panels share a place, bring it to the front",
        Look(|m, v| turn(m, v, 1)),
    ),
    row(&[Key::BackTab], "panel before", Group::Look, 0, "focus the panel before", Look(|m, v| turn(m, v, -1))),
    row(
        &[C('+'), C('='), C('-')],
        "zoom",
        Group::Look,
        16,
        "give the focused panel the whole screen, or take it back",
        Look(|_, v| v.zoom = !v.zoom),
    ),
    row(
        &[C('Z')],
        "large type",
        Group::Look,
        0,
        "for the last row of a room: one sentence in large letters, and the focused panel",
        Look(|_, v| v.large = !v.large),
    ),
    row(
        &[Key::Enter],
        "details",
        Group::Look,
        0,
        "the exact steps behind a journal entry; elsewhere zooms",
        Look(details),
    ),
    row(&[C('g')], "group", Group::Look, 0, "show the next group, where the lab has several", Look(next_group)),
    row(&[Key::Esc], "back", Group::Look, 0, "back out: window, zoom, selection", Look(back)),
    row(
        &[C('J')],
        "steps",
        Group::Look,
        0,
        "the exact SQL, file lines and engine calls behind the last act",
        Open(|m, v| Ok(Box::new(StepsWindow::new(m, v)))),
    ),
    row(
        &[C('y')],
        "copy",
        Group::Look,
        0,
        "copy the lesson's SQL, else the steps behind the chosen journal entry or the last act",
        Send(copy),
    ),
    row(
        &[C('m')],
        "mouse",
        Group::Look,
        0,
        "let the mouse go, so that text can be selected, or take it back",
        Send(|_, v| Ok(Some(mouse(v)))),
    ),
    row(&[C(':')], "command", Group::Lab, 9, "type a command", Open(|_, _| Ok(Box::new(CommandWindow::default())))),
    row(&[C('B')], "heal all", Group::Lab, 8, "heal everything: thaw, start, mend links, resume replay", Act(heal_all)),
    row(
        &[C('t')],
        "time",
        Group::Lab,
        10,
        "go back in time while the lab goes on: arrows move, space plays, t returns to now",
        Send(|m, _| {
            if m.shared.stage == Stage::Live { Ok(Some(Intent::Past)) } else { Err("nothing has happened yet".into()) }
        }),
    ),
    row(
        &[C('h')],
        "heartbeat",
        Group::Lab,
        0,
        "switch the lab's small write every 100 ms off, or on",
        Act(|m, _| Ok(LabCommand::Heartbeat(!m.heartbeat).into())),
    ),
    row(
        &[C('R')],
        "reset",
        Group::Lab,
        0,
        "bring the lab back to its first state (asks)",
        Act(|_, _| Ok(Command::RESET)),
    ),
    row(
        &[C('E')],
        "eject",
        Group::Lab,
        0,
        "write this cluster as plain files for Docker Compose: it runs there without replab",
        Open(|_, _| Ok(Box::new(CommandWindow::with(format!("{EJECT} mycluster"))))),
    ),
    row(
        &[C('U')],
        "share",
        Group::Lab,
        0,
        "let browsers in the room see the lab; then its address, and the list of pairs",
        Send(|_, _| Ok(Some(Intent::Share(String::new())))),
    ),
    row(
        &[C('u')],
        "stuck",
        Group::Lab,
        0,
        "after --join: tell the teacher that you are stuck, or no longer are",
        Send(|_, v| v.pair.as_ref().map(|_| Some(Intent::Stuck)).ok_or("this lab has joined no class (--join)".into())),
    ),
    row(
        &[C('?')],
        "help",
        Group::Lab,
        0,
        "all keys, with the reason why one can't act now; Tab: the words on the screen, explained",
        Open(|_, _| Ok(Box::new(HelpWindow::new(TABLE)))),
    ),
    row(&[Key::Ctrl('l')], "redraw", Group::Lab, 0, "draw everything anew", Send(|_, _| Ok(Some(Intent::Redraw)))),
    row(
        &[Key::Ctrl('z')],
        "suspend",
        Group::Lab,
        0,
        "stop replab and give the terminal back (`fg` goes on); links and the writer stand still meanwhile",
        Send(|_, _| Ok(Some(Intent::Suspend))),
    ),
    row(
        &[C('q'), Key::Ctrl('c')],
        "quit",
        Group::Lab,
        18,
        "quit, or go back to the start screen; asks what should happen to the servers",
        Open(|m, v| Ok(Box::new(ConfirmWindow::quit(m, v)))),
    ),
];

/// The table for docs/keys.md.
pub fn markdown_table() -> String {
    let mut lines = Vec::new();
    let mut group = None;
    for row in TABLE {
        if group != Some(row.group) {
            lines.extend([String::new(), format!("| {} | |", row.group.title()), "|---|---|".to_owned()]);
            group = Some(row.group);
        }
        let keys = row.listed(|key| format!("`{key}`"));
        lines.push(format!("| {} | {} |", keys.join(" "), row.help));
    }
    lines.join("\n").trim_start().to_owned() + "\n"
}
