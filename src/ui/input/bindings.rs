//! The key bindings of the main screen, one row each: label, handler and help text. The hint line, the help,
//! docs/reference/keys.md and the dispatch of keys (`input`) all read this table.

use Key::Char as C;
use KeyCategory::{Lab, Lesson, Navigation, Node, Rule, Writes};
use KeyHandler::{Action, Navigate, Open, Send};
use actions::{
    add_standby, cancel_waiting_commit, close_zoom_or_reset_focus, copy_sql_or_journal_entry, go_back_to_previous_text,
    heal_all, keep_cluster, leave_or_resume_lesson, move_cursor, move_focus, next_commit_level, next_lesson, next_step,
    open_details_or_toggle_zoom, open_history, promote, report_learner_is_stuck, running_lesson, scroll_by_page,
    select_next_group, selected_node_name, show_next_hint, stop_or_start, test_repair, toggle_autoplay, toggle_cut,
    toggle_freeze, toggle_mouse_capture, toggle_replay_pause, toggle_zoom,
};
use binding::{KeyBinding, KeyCategory, KeyHandler};
use replab_cluster::command::{
    Command, HandoverCommand, LabCommand, MemberCommand, PatroniCommand, TraceCommand, WorkloadCommand,
};
use replab_data::action::PowerAction;

use crate::input::keys::{EJECT, Intent, Key};
use crate::panels::terminal;
use crate::windows::client::ClientWindow;
use crate::windows::command::CommandWindow;
use crate::windows::confirm::ConfirmWindow;
use crate::windows::contents::ContentsWindow;
use crate::windows::files::FilesWindow;
use crate::windows::follow::FollowWindow;
use crate::windows::help::HelpWindow;
use crate::windows::link::LinkWindow;
use crate::windows::logs::LogsWindow;
use crate::windows::recipes::RecipesWindow;
use crate::windows::rule::RuleWindow;
use crate::windows::shared_rows::SharedRowsWindow;
use crate::windows::steps::StepsWindow;
use crate::windows::verdict::VerdictWindow;
use crate::windows::why::WhyWindow;
use crate::windows::writer::{WriterWindow, pause};

pub(crate) mod actions;
pub mod binding;
pub(crate) mod instructions;
pub(crate) mod lesson_keys;
pub(crate) mod next_steps;
mod rule_cycle;

const DIGITS: &[Key] = &[C('2'), C('3'), C('4'), C('5'), C('6'), C('7'), C('8'), C('9')];

/// All keys of the main screen.
pub const TABLE: &[KeyBinding] = &[
    Node.new_binding(
        &[C('k')],
        "kill",
        Action(|m, v| Ok(Command::power(PowerAction::Kill, selected_node_name(m, v)?))),
    )
    .hint(2)
    .help("kill the node, as a crash would (SIGKILL)"),
    Node.new_binding(&[C('f')], "freeze", Action(toggle_freeze))
        .hint(3)
        .help("freeze the node (connected, but silent), or thaw it"),
    Node.new_binding(&[C('x')], "cut", Action(toggle_cut))
        .hint(4)
        .help("silently cut it off from its upstream, or a primary from the other servers; or heal that"),
    Node.new_binding(&[C('p')], "promote", Action(promote))
        .hint(5)
        .help("make this standby a primary; the rule isn't carried over"),
    Node.new_binding(&[C('o')], "stop", Action(stop_or_start))
        .hint(11)
        .help("shut the node down cleanly, or start it"),
    Node.new_binding(&[C('z')], "replay", Action(toggle_replay_pause))
        .help("create lag: pause replay on this standby (it keeps receiving), or resume it"),
    Node.new_binding(&[C('n')], "link", Open(LinkWindow::open))
        .offers(&["cut", "refuse", "slow", "throttle", "expire", "isolate", "heal"])
        .help("its links: cut one way, refuse, slow or throttle (creates lag), isolate, heal, view traffic"),
    Node.new_binding(
        &[C('j')],
        "rejoin",
        Action(|m, v| {
            Ok(MemberCommand::Rejoin {
                node: selected_node_name(m, v)?,
                method: None,
            }
            .into())
        }),
    )
    .help("rejoin the node as a standby with pg_rewind, or else pg_basebackup (asks first)"),
    Node.new_binding(
        &[C('P')],
        "switchover",
        Action(|m, v| Ok(HandoverCommand::Switchover(selected_node_name(m, v)?).into())),
    )
    .help("planned switchover to this standby: only unlogged tables lose rows"),
    Node.new_binding(&[C('F')], "follow", Open(FollowWindow::open))
        .help("repoint this standby to another upstream"),
    Node.new_binding(&[C('a')], "add", Action(add_standby))
        .hint(14)
        .help("add a standby that follows this node, using pg_basebackup"),
    Node.new_binding(
        &[C('d')],
        "remove",
        Action(|m, v| Ok(MemberCommand::Remove(selected_node_name(m, v)?).into())),
    )
    .help("remove the node and all its data (asks first)"),
    Node.new_binding(&[C('i')], "psql", Send(terminal::open_psql))
        .hint(16)
        .help("open psql on this node; Esc returns to the lab's keys, and then hides it"),
    Node.new_binding(&[C('$')], "shell", Send(terminal::open_shell))
        .hint(11)
        .help("open a shell on this node, or on the node that the lesson needs; Esc leaves it running"),
    Node.new_binding(&[C('Y')], "why", Send(WhyWindow::open))
        .offers(&["why"])
        .help("say why a node is broken, and which key repairs it; `M` then shows the commands and the evidence"),
    Node.new_binding(&[C('e')], "files", Send(FilesWindow::open))
        .help("show and explain the configuration lines that differ from PostgreSQL's defaults"),
    Node.new_binding(
        &[C('L')],
        "logs",
        Open(|m, v| Ok(Box::new(LogsWindow::new(selected_node_name(m, v)?, false)))),
    )
    .hint(15)
    .help("its server log"),
    Node.new_binding(
        &[C('/')],
        "find",
        Open(|m, v| Ok(Box::new(LogsWindow::new(selected_node_name(m, v)?, true)))),
    )
    .help("show and filter the server log"),
    Rule.new_binding(&[C('S')], "next sync", Action(rule_cycle::next_rule))
        .hint(6)
        .help("cycle synchronous_standby_names: off, FIRST 1, FIRST 2, ANY 1"),
    Rule.new_binding(&[C('s')], "sync", Open(|m, _| Ok(Box::new(RuleWindow::new(m)))))
        .hint(12)
        .offers(&["sync"])
        .help("edit the synchronous rule, and see what it means"),
    Rule.new_binding(&[C('l')], "commit level", Action(next_commit_level))
        .help("cycle the writer's synchronous_commit through all five levels, and back to the server's"),
    Rule.new_binding(&[C('c')], "cancel", Action(cancel_waiting_commit))
        .help("cancel the commits waiting for a standby; they stay committed on the primary"),
    Writes
        .new_binding(&[C('w')], "writer", Open(|m, _| Ok(Box::new(WriterWindow::new(m)))))
        .hint(7)
        .offers(&["clients", "rate", "commit"])
        .help("set the writer's clients, rate and commit level"),
    Writes
        .new_binding(&[C('W')], "pause", Action(|m, _| Ok(pause(m))))
        .help("pause or resume the writer"),
    Writes
        .new_binding(&[C('1')], "write", Action(|_, _| Ok(WorkloadCommand::Write(1).into())))
        .hint(13)
        .help("write one row, and follow it to every server"),
    Writes
        .new_binding(&[C('r')], "trace", Action(|_, _| Ok(TraceCommand::Commit.into())))
        .hint(8)
        .help("trace one commit as a sequence diagram with measured times; ↓ steps through the arrows"),
    Writes
        .new_binding(
            &[C('!')],
            "burst",
            Action(|_, _| Ok(WorkloadCommand::Write(100).into())),
        )
        .help("send a burst of 100 writes"),
    Writes
        .new_binding(&[C('v')], "verify", Action(|_, _| Ok(Command::VERIFY)))
        .hint(10)
        .help("read every node to see which acknowledged writes are lost or stranded"),
    Writes
        .new_binding(
            &[C('T')],
            "client",
            Open(|_, _| Ok(Box::new(ClientWindow { scrolled_back: 0 }))),
        )
        .help("show what one client sent and received, including warnings"),
    Writes
        .new_binding(&[C('V')], "verdict", Open(VerdictWindow::open))
        .help("show the last verdict: the writes on each node, and your own lost transactions"),
    Writes
        .new_binding(&[C('G')], "conflicts", Open(SharedRowsWindow::open))
        .offers(&["diff", "conflict", "resolve", "conflict-policy"])
        .help("compare the rows that groups share, and create or resolve a conflict"),
    Writes
        .new_binding(
            &[C('D')],
            "watch",
            Open(|m, _| Ok(Box::new(CommandWindow::for_watch(m)))),
        )
        .help("watch your last query, or another one, on all servers side by side; or stop watching"),
    Lesson
        .new_binding(&[C(' ')], "next", Send(next_step))
        .continuing_lesson()
        .help("continue, or put the cluster back after a detour; in a class, also pass a question or a task"),
    Lesson
        .new_binding(&[C('I')], "keep cluster", Send(keep_cluster))
        .help("after a detour or a change of the file: continue on the cluster as it is, without rebuilding it"),
    Lesson
        .new_binding(
            DIGITS,
            "answer",
            Send(|_, _| Err("there is no question to answer".to_owned())),
        )
        .help("answer the lesson's question; 1 also answers while a question is open"),
    Lesson
        .new_binding(&[C('H')], "hint", Send(show_next_hint))
        .help("show a hint, if the lesson has one for this step"),
    Lesson
        .new_binding(&[Key::F4], "test", Send(test_repair))
        .help("test your repair, which may restart servers"),
    Lesson
        .new_binding(&[Key::Backspace], "go back", Send(go_back_to_previous_text))
        .help("show the previous text with the screen as it was; Esc returns to the live cluster"),
    Lesson
        .new_binding(
            &[C('['), C(']')],
            "chapter",
            Send(|m, _| running_lesson(m).and(Err("there is no chapter after this one".into()))),
        )
        .help("go to the start of this chapter or the next; the cluster is rebuilt to that point"),
    Lesson
        .new_binding(&[C('A')], "autoplay", Send(toggle_autoplay))
        .help("toggle autoplay: the lesson continues after a reading pause; questions always wait"),
    Lesson
        .new_binding(&[C('<'), C('>')], "speed", Send(|m, _| running_lesson(m).map(|_| None)))
        .help("slower or faster autoplay: 0.5 to 4 times the usual reading pace"),
    Lesson
        .new_binding(&[C('C')], "contents", Open(ContentsWindow::open))
        .help("list the finished, current and upcoming steps; Enter goes to a step"),
    Lesson
        .new_binding(&[C('M')], "recipes", Open(RecipesWindow::open))
        .help("show the recipes at the end of a lesson, or how you would do this step without replab"),
    Lesson
        .new_binding(&[C('N')], "next lesson", Send(next_lesson))
        .help("after the end: close this lab and open the next lesson"),
    Lesson
        .new_binding(&[C('X')], "leave", Send(leave_or_resume_lesson))
        .help("leave the lesson and keep its lab, or return to it; in a sandbox, hide or show the suggestions"),
    Navigation
        .new_binding(&[Key::Up, Key::Left], "up", Navigate(|m, v| move_cursor(m, v, -1)))
        .help("the previous node, entry or line"),
    Navigation
        .new_binding(&[Key::Down, Key::Right], "down", Navigate(|m, v| move_cursor(m, v, 1)))
        .help("the next node, entry or line"),
    Navigation
        .new_binding(&[Key::PageUp], "page up", Navigate(|m, v| scroll_by_page(m, v, -1)))
        .help("page up; during a lesson, scroll its text, and then go back like Backspace"),
    Navigation
        .new_binding(&[Key::PageDown], "page down", Navigate(|m, v| scroll_by_page(m, v, 1)))
        .help("page down; during a lesson, the same as Space"),
    Navigation
        .new_binding(&[Key::Home], "first", Navigate(|m, v| move_cursor(m, v, -10_000)))
        .help("the first one"),
    Navigation
        .new_binding(&[Key::End], "last", Navigate(|m, v| move_cursor(m, v, 10_000)))
        .help("go to the end, and follow new entries"),
    Navigation
        .new_binding(&[Key::Tab], "next panel", Navigate(|m, v| move_focus(m, v, 1)))
        .help("focus the next panel; where panels share a pane, bring it to the front"),
    Navigation
        .new_binding(&[Key::BackTab], "prev panel", Navigate(|m, v| move_focus(m, v, -1)))
        .help("focus the previous panel"),
    Navigation
        .new_binding(&[C('+'), C('='), C('-')], "zoom", Navigate(toggle_zoom))
        .hint(16)
        .help("maximise the focused panel, or restore it"),
    Navigation
        .new_binding(&[C('Z')], "large type", Navigate(|_, v| v.large = !v.large))
        .help("projector view: show the main sentence in large letters"),
    Navigation
        .new_binding(
            &[C('b')],
            "lag graph",
            Navigate(crate::panels::graphs::show_lag_or_switch_unit),
        )
        .help("show the lag graph; if it is shown, switch between bytes and time"),
    Navigation
        .new_binding(&[Key::Enter], "details", Navigate(open_details_or_toggle_zoom))
        .help("show the exact steps behind a journal entry; in other panels, zoom"),
    Navigation
        .new_binding(&[C('g')], "group", Navigate(select_next_group))
        .help("select the next group, if the lab has several"),
    Navigation
        .new_binding(&[Key::Esc], "back", Navigate(close_zoom_or_reset_focus))
        .help("close the window, leave zoom, or clear the selection"),
    Navigation
        .new_binding(&[C('J')], "steps", Open(|m, v| Ok(Box::new(StepsWindow::new(m, v)))))
        .help("the exact SQL, file lines and Docker calls behind the last action"),
    Navigation
        .new_binding(&[C('y')], "copy", Send(copy_sql_or_journal_entry))
        .help("copy the lesson's command or SQL, or else the steps of the selected journal entry or last action"),
    Navigation
        .new_binding(&[C('m')], "mouse", Send(|_, v| Ok(Some(toggle_mouse_capture(v)))))
        .help("release the mouse to select text, or capture it again"),
    Lab.new_binding(
        &[C(':')],
        "command",
        Open(|_, _| Ok(Box::new(CommandWindow::default()))),
    )
    .hint(9)
    .help("type a command; ↑ recalls earlier ones"),
    Lab.new_binding(
        &[C('O')],
        "failover",
        Action(|_, _| Ok(HandoverCommand::Failover { allow_loss: false }.into())),
    )
    .help("fail over: promote the most advanced standby and repoint the others; asks if the primary works"),
    Lab.new_binding(
        &[C('K')],
        "skip lease",
        Action(|_, _| Ok(PatroniCommand::SkipLease.into())),
    )
    .help("under Patroni: end a dead leader's lease now, instead of waiting for it to expire"),
    Lab.new_binding(&[C('B')], "heal all", Action(heal_all))
        .hint(8)
        .help("heal everything: thaw, start, restore links, resume replay"),
    Lab.new_binding(&[C('t')], "time", Send(open_history))
        .hint(10)
        .help("go back in time while the lab keeps running: arrows move, space plays, t returns to now"),
    Lab.new_binding(
        &[C('h')],
        "heartbeat",
        Action(|m, _| Ok(LabCommand::Heartbeat(!m.heartbeat).into())),
    )
    .help("turn the heartbeat (a small write every 100 ms) off or on"),
    Lab.new_binding(&[C('R')], "reset", Action(|_, _| Ok(Command::RESET)))
        .help("reset the lab to its initial state (asks first)"),
    Lab.new_binding(
        &[C('E')],
        "eject",
        Open(|_, _| Ok(Box::new(CommandWindow::with_text(format!("{EJECT} mycluster"))))),
    )
    .help("write this cluster as plain Docker Compose files that run without replab"),
    Lab.new_binding(&[C('U')], "share", Send(|_, _| Ok(Some(Intent::Share(String::new())))))
        .help("share the lab with browsers; once it is shared, show its address and the list of pairs"),
    Lab.new_binding(&[C('u')], "stuck", Send(report_learner_is_stuck))
        .help("after --join: tell the teacher that you are stuck, or no longer are"),
    Lab.new_binding(&[C('?')], "help", Open(|_, _| Ok(Box::new(HelpWindow::new(TABLE)))))
        .help("show all keys and commands, why a key is unavailable, and the glossary"),
    Lab.new_binding(&[Key::Ctrl('l')], "redraw", Send(|_, _| Ok(Some(Intent::Redraw))))
        .help("redraw the screen"),
    Lab.new_binding(&[Key::Ctrl('z')], "suspend", Send(|_, _| Ok(Some(Intent::Suspend))))
        .help("suspend replab (`fg` resumes); links and the writer are frozen meanwhile"),
    Lab.new_binding(
        &[C('q'), Key::Ctrl('c')],
        "quit",
        Open(|m, v| Ok(Box::new(ConfirmWindow::quit(m, v)))),
    )
    .hint(18)
    .help("quit, or go back to the start screen; asks what should happen to the servers"),
];

/// The row of a key.
pub(crate) fn binding_for(key: Key) -> Option<&'static KeyBinding> {
    TABLE.iter().find(|row| row.keys.contains(&key))
}

/// The table for docs/reference/keys.md.
pub fn markdown_table() -> String {
    let mut tables = Vec::new();
    for rows in TABLE.chunk_by(|a, b| a.group == b.group) {
        let mut table = format!("| {} | |\n|---|---|\n", rows[0].group.title());
        for row in rows {
            let keys = row.format_keys(|key| format!("`{key}`"));
            table += &format!("| {keys} | {} |\n", row.help);
        }
        tables.push(table);
    }
    tables.join("\n")
}
