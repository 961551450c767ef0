//! A question with its answers: whether to run a command that can't be undone or that a lesson didn't ask for, or what
//! becomes of the servers on quitting.

use ratatui::buffer::Buffer;
use ratatui::style::Style;
use ratatui::text::Line;
use replab_cluster::command::Command;
use replab_cluster::patroni::CANNOT_BE_KEPT;
use replab_cluster::{LabStage, Node};
use replab_control::commands::admit::{check_admission, confirmation_warning};
use replab_control::commands::routing::{group_named_by, resolve_primary};
use replab_lab::{Lab, LabModel};
use replab_lesson::playback::Playback;
use replab_lesson::script::{Bookmark, Script, Step};

use crate::input::bindings::instructions::binding_for_command;
use crate::input::keys::{Intent, Key, QuitMode};
use crate::panels::terminal::TerminalRequest;
use crate::saved_progress::describe_resuming;
use crate::text::prose;
use crate::view::{Panel, Request, View, Window, WindowOutcome};
use crate::widgets::{self, badge, draw_window_frame};
use crate::windows::cursor::wrapped_index;
use crate::windows::why::WhyWindow;

/// A standby that is behind another one by at most this much is promoted without a question. A dying primary may send
/// one standby a heartbeat (200 bytes) or a commit more than the others; the journal says so.
const NEGLIGIBLE_WAL_BYTES: u64 = 4_096;
const QUIT_QUESTION: &str = "What should happen to the servers? Kept servers continue to run without replab. They \
    will connect to each other directly. On exit, replab prints how to reach and remove them.";
const GIVE_UP_WARNING: &str = "There are no more hints. If you give up, the lesson continues, and this task won't \
    earn any points in this attempt.";
pub const SHELL_WARNING: &str = "This lesson isn't built in, and may have left functions in the database. In a shell, \
    psql would run them as a superuser, which lets them run any program where the servers are.";
const UNSAVED_HAND_IN: &str = "Your hand-in isn't saved yet, so quitting now may lose your latest work.";

/// The positions of the answers to a yes-or-no question.
const YES: usize = 0;
const NO: usize = 1;
/// The position of the answer to [`Confirmation::Quit`] that keeps the servers.
const KEEP: usize = 1;

#[derive(Clone, Debug, PartialEq)]
pub enum Confirmation {
    /// Whether to run this command.
    Run(Command),
    /// Whether to run this command, which the lesson didn't ask for. No single letter answers: it may be part of a
    /// typed word.
    Unasked(Command),
    /// What happens to the servers on quitting.
    Quit,
    /// Whether to leave the lesson for this one before its end.
    Next(String),
    /// Whether to give up the open task.
    GiveUp,
    /// Whether shells may run in a stranger's lesson, and what to do first.
    Shell(FirstShell),
    /// Whether to continue this attempt.
    Resume(Box<Bookmark>),
}

/// What has asked for a shell.
#[derive(Clone, Debug, PartialEq)]
pub enum FirstShell {
    Terminal(TerminalRequest),
    Command(Command),
}

#[derive(Debug)]
pub struct ConfirmWindow {
    pub question: Confirmation,
    /// The answer under the cursor.
    pub choice: usize,
}

impl ConfirmWindow {
    /// Asks before quitting; the cursor is on what happens by default.
    pub(crate) fn quit(model: LabModel, view: &View) -> Self {
        let default = if view.keep && can_keep_servers(model) {
            'k'
        } else if view.hands_in_automatically {
            'b'
        } else {
            'd'
        };

        let mut window = Self {
            question: Confirmation::Quit,
            choice: 0,
        };
        let answers = window.answer_keys_and_labels(model);
        window.choice = answers.iter().position(|(letter, _)| *letter == default).unwrap_or(0);
        window
    }

    pub(crate) fn for_shell(first: FirstShell) -> Self {
        Self {
            question: Confirmation::Shell(first),
            choice: NO,
        }
    }

    /// Whether this letter is an answer, and not a part of a word.
    pub(crate) fn is_answered_by(&self, letter: char) -> bool {
        self.question == Confirmation::Quit || "yn".contains(letter)
    }

    /// Whether a letter only selects its answer: the question may have come from a word that was typed for the shell.
    fn needs_enter(&self) -> bool {
        matches!(
            self.question,
            Confirmation::Unasked(_) | Confirmation::GiveUp | Confirmation::Shell(_)
        )
    }

    /// The letter and the words of each answer.
    fn answer_keys_and_labels(&self, model: LabModel) -> Vec<(char, &'static str)> {
        match self.question {
            Confirmation::Run(_) | Confirmation::Unasked(_) | Confirmation::Next(_) | Confirmation::GiveUp => {
                vec![('y', "yes, do it"), ('n', "no")]
            }
            Confirmation::Shell(_) => vec![('y', "yes, I trust this lesson"), ('n', "no")],
            Confirmation::Resume(_) => vec![('y', "yes, resume"), ('n', "no, start a new attempt")],
            Confirmation::Quit if model.shared.stage == LabStage::Live => {
                let mut answers = vec![
                    ('d', "destroy the lab"),
                    ('b', "destroy it, back to the start screen"),
                    ('s', "stay"),
                ];
                if can_keep_servers(model) {
                    answers.insert(KEEP, ('k', "keep the servers"));
                }
                answers
            }
            Confirmation::Quit => {
                vec![
                    ('d', "clean up and quit"),
                    ('b', "clean up, back to the start screen"),
                    ('s', "stay"),
                ]
            }
        }
    }

    fn answer(&self, letter: char, model: LabModel, view: &mut View) -> Option<Intent> {
        match (&self.question, letter) {
            (Confirmation::Shell(FirstShell::Command(command)), 'y') => Some(Intent::AllowShell(Some(command.clone()))),
            (Confirmation::Shell(FirstShell::Terminal(request)), 'y') => {
                view.terminals.needs_consent = false;
                view.open_terminal(request.clone(), model);
                Some(Intent::AllowShell(None))
            }
            (Confirmation::Run(command) | Confirmation::Unasked(command), 'y') => {
                Some(Intent::Command(command.clone()))
            }
            (Confirmation::Next(next), 'y') => Some(Intent::Quit(QuitMode::Next(next.clone()))),
            (Confirmation::GiveUp, 'y') => Some(Intent::Play(Playback::GiveUp)),
            (Confirmation::Resume(bookmark), 'y') => Some(Intent::Resume(bookmark.clone())),
            (Confirmation::Quit, 'd') => Some(Intent::Quit(QuitMode::Destroy)),
            (Confirmation::Quit, 'k') => Some(Intent::Quit(QuitMode::Keep)),
            (Confirmation::Quit, 'b') => Some(Intent::Quit(QuitMode::Start)),
            _ => None,
        }
    }

    fn title_and_text(&self, model: LabModel) -> (String, String) {
        match &self.question {
            Confirmation::Run(command) => (format!("{command}?"), confirmation_warning(model.state(), command)),
            Confirmation::Unasked(command) => (format!("{command}?"), describe_unasked(model, command)),
            Confirmation::Next(next) => {
                let text = "This lesson isn't over. Its lab will be removed.";
                (format!("Lesson {next} now?"), text.to_owned())
            }
            Confirmation::Shell(_) => (
                "Allow shells?".to_owned(),
                format!("{SHELL_WARNING} The psql of i is safe."),
            ),
            Confirmation::GiveUp => ("Give up this task?".to_owned(), GIVE_UP_WARNING.to_owned()),
            Confirmation::Resume(bookmark) => ("Resume the lesson?".to_owned(), describe_bookmark(model, bookmark)),
            Confirmation::Quit if model.shared.stage != LabStage::Live => {
                let text = "The lab is not up. Everything created so far will be removed.";
                ("Quit?".to_owned(), text.to_owned())
            }
            Confirmation::Quit if model.patroni.is_some() => (
                "Quit?".to_owned(),
                format!("Everything will be removed: {CANNOT_BE_KEPT}."),
            ),
            Confirmation::Quit => ("Quit?".to_owned(), QUIT_QUESTION.to_owned()),
        }
    }
}

impl Window for ConfirmWindow {
    fn name(&self) -> &'static str {
        "a question"
    }

    fn group(&self, lab: &Lab) -> Option<usize> {
        match &self.question {
            Confirmation::Run(command) | Confirmation::Unasked(command) => group_named_by(lab, command),
            Confirmation::Quit
            | Confirmation::Next(_)
            | Confirmation::GiveUp
            | Confirmation::Shell(_)
            | Confirmation::Resume(_) => None,
        }
    }

    /// Closing the offer to resume would discard the attempt.
    fn handles_esc(&self) -> bool {
        matches!(self.question, Confirmation::Resume(_))
    }

    fn draw(&self, buf: &mut Buffer, model: LabModel, view: &View) {
        let theme = &view.theme;
        let (title, mut text) = self.title_and_text(model);
        if self.question == Confirmation::Quit
            && let Some(rule) = &view.attempt_rule
        {
            text = format!("{rule} {text}");
        }
        if self.question == Confirmation::Quit
            && let Some(script) = model.lesson()
            && let Some(saved) = view.saved_progress.describe(script)
        {
            text = format!("{saved} {text}");
        }
        if self.question == Confirmation::Quit
            && let Some(receipt) = model.lesson().and_then(|script| view.hand_in_receipt(script))
        {
            text = format!("{receipt} {text}");
        }
        if self.question == Confirmation::Quit && view.hand_in_error.is_some() {
            text = format!("{UNSAVED_HAND_IN} {text}");
        }
        if matches!(self.question, Confirmation::GiveUp | Confirmation::Resume(_))
            && let Some(rule) = &view.attempt_rule
        {
            text = format!("{text} {rule}");
        }
        let foot = if self.needs_enter() {
            "y and then Enter confirms   Esc cancels"
        } else if self.handles_esc() {
            "a letter answers at once   or ↑↓ and Enter"
        } else {
            "a letter answers at once   or ↑↓ and Enter   Esc cancels"
        };

        let width = 60.min(usize::from(buf.area.width).saturating_sub(6));
        let lines = prose::wrap(&text, Style::new(), width);
        let choices = self.answer_keys_and_labels(model);
        let inner = draw_window_frame(buf, (66, (lines.len() + choices.len()) as u16 + 5), &title, foot, theme);
        let rest = widgets::lines(buf, widgets::skip_top_rows(inner, 1), lines);

        let badges = choices.iter().enumerate().map(|(i, (letter, words))| {
            let (mark, style) = if i == self.choice {
                ("▸", theme.badge_warn)
            } else {
                (" ", theme.badge)
            };
            Line::from(badge(&format!("{mark}{letter}  {words}"), style))
        });
        widgets::lines(buf, widgets::skip_top_rows(rest, 1), badges);
    }

    fn key(&mut self, key: Key, model: LabModel, view: &mut View) -> WindowOutcome {
        let choices = self.answer_keys_and_labels(model);
        let needs_enter = self.needs_enter();
        match key {
            Key::Char('y') if needs_enter => self.choice = YES,
            Key::Char('n') if needs_enter => self.choice = NO,
            Key::Char(other) if needs_enter => {
                view.catch_typing(format!("…{other}"));
                return WindowOutcome::Close(None);
            }
            Key::Left | Key::Up | Key::BackTab => self.choice = wrapped_index(self.choice, -1, choices.len()),
            Key::Right | Key::Down | Key::Tab => self.choice = wrapped_index(self.choice, 1, choices.len()),
            Key::Enter => {
                let (letter, _) = choices[self.choice.min(choices.len() - 1)];
                return WindowOutcome::Close(self.answer(letter, model, view));
            }
            Key::Char(c) if choices.iter().any(|(letter, _)| *letter == c.to_ascii_lowercase()) => {
                return WindowOutcome::Close(self.answer(c.to_ascii_lowercase(), model, view));
            }
            _ => {}
        }

        WindowOutcome::Stay(None)
    }
}

fn describe_bookmark(model: LabModel, bookmark: &Bookmark) -> String {
    let Some(script) = model.lesson() else {
        return String::new();
    };

    let position = describe_resuming(script, script.step_of_bookmark(bookmark));
    format!(
        "You didn't finish this lesson last time. If you resume, your answers and solved tasks still count. {position}"
    )
}

fn can_keep_servers(model: LabModel) -> bool {
    model.shared.stage == LabStage::Live && model.patroni.is_none()
}

/// Whether to ask first: for what can't be undone, for the promotion of a standby that is behind another one, and for a
/// failover from a primary that is working, or past the user's rows. If a lesson asks for such a command, the warning
/// would only answer its question.
fn needs_confirmation(model: LabModel, command: &Command) -> bool {
    let is_behind = |node| {
        model
            .nodes_ahead_with_lead_bytes(node)
            .iter()
            .any(|(_, lead_bytes)| *lead_bytes > NEGLIGIBLE_WAL_BYTES)
    };
    let has_rows_at_stake =
        model.primary_node().is_some_and(Node::accepts_writes) || model.holder_of_users_rows().is_some();
    let is_risky_failover =
        command.is_failover() && model.patroni.is_none() && model.waiting_election().is_none() && has_rows_at_stake;
    let is_risky_promotion = command.promoted_standby().is_some_and(is_behind) || is_risky_failover;
    command.facts().needs_confirmation || (is_risky_promotion && !is_asked_for(model, command))
}

fn is_asked_for(model: LabModel, command: &Command) -> bool {
    let expected = model.script().and_then(Script::expected_command);
    expected.is_some_and(|wanted| wanted.is_equivalent(command, model.node_names()))
}

/// Whether the lab's solution of the open task has a command of this kind.
fn has_verb_of_solution(model: LabModel, command: &Command) -> bool {
    let Some(script) = model.script().filter(|script| script.has_open_task()) else {
        return false;
    };
    let solution = script.steps[..script.playback.at]
        .iter()
        .rev()
        .take_while(|step| step.is_solution);
    solution
        .flat_map(Step::commands)
        .any(|own| own.spec().verb == command.spec().verb)
}

/// Whether the feedback on the screen names the command's key.
fn is_suggested(model: LabModel, command: &Command, view: &View) -> bool {
    let script = model.script();
    let Some(feedback) = script.and_then(|script| script.playback.goal.feedback.as_ref()) else {
        return false;
    };
    binding_for_command(command, model, view).is_some_and(|row| feedback.contains(&format!("`{}`", row.keys[0])))
}

fn describe_unasked(model: LabModel, command: &Command) -> String {
    let script = model.script();
    let reason = match script.and_then(Script::expected_command) {
        Some(wanted) if wanted.shell_script().is_none() => format!("The lesson asks for {wanted}, not for this."),
        _ if script.is_some_and(Script::has_open_task) => "This changes the cluster.".to_owned(),
        _ if script.is_some_and(Script::allows_detour) => "Afterwards, Space can put the cluster back.".to_owned(),
        _ => "The lesson didn't ask for this.".to_owned(),
    };
    if needs_confirmation(model, command) {
        return format!("{reason} {}", confirmation_warning(model.state(), command));
    }
    format!("{reason} To type a shell command, press Esc and then $.")
}

impl View {
    /// Submits a typed command, asking for confirmation if it needs one; else returns why it can't run now.
    pub(crate) fn submit(&mut self, model: LabModel, command: Command) -> Result<Option<Intent>, String> {
        let command = resolve_primary(model.state(), &command)?;
        check_admission(model.state(), &command)?;
        if command.shell_script().is_some() && self.terminals.needs_consent {
            self.windows
                .push(Box::new(ConfirmWindow::for_shell(FirstShell::Command(command))));
            return Ok(None);
        }
        if command.split_group().1.facts().traces {
            self.scroll.remove(&Panel::Trace);
            self.focus_on(Panel::Trace);
        }

        if let Some(asked) = command.asks_why() {
            self.windows.push(Box::new(WhyWindow::new(asked.clone())));
        }

        if !needs_confirmation(model, &command) {
            return Ok(Some(Intent::Command(command)));
        }

        self.windows.push(Box::new(ConfirmWindow {
            question: Confirmation::Run(command),
            choice: NO,
        }));
        Ok(None)
    }

    /// Submits the command of a key. A learner's command that changes something must fit the step, or be confirmed: the
    /// key may be a letter of a shell command that is being typed without a shell.
    pub(crate) fn submit_key(&mut self, model: LabModel, command: Command) -> Result<Option<Intent>, String> {
        let fits_step = is_asked_for(model, &command)
            || has_verb_of_solution(model, &command)
            || is_suggested(model, &command, self);
        let is_free = model.script().is_none_or(|script| script.has_presenter);
        if is_free || fits_step || command.facts().read_only {
            return self.submit(model, command);
        }

        check_admission(model.state(), &command)?;
        self.windows.push(Box::new(ConfirmWindow {
            question: Confirmation::Unasked(command),
            choice: NO,
        }));
        Ok(None)
    }

    /// Submits a command that was chosen in a window, or tells the user why it can't run.
    pub(crate) fn run(&mut self, model: LabModel, command: Command) -> Option<Intent> {
        // The user may have to step through other values before the one that the lesson asks for, so the same verb is
        // enough.
        let wanted = model.script().and_then(Script::expected_command);
        let has_task = model.script().is_some_and(Script::has_open_task);
        let is_harmless = has_task
            || !command.is_shortcut()
            || wanted.is_some_and(|wanted| wanted.spec().verb == command.spec().verb);

        let request = Request::Command(command.clone());
        let submitted = if is_harmless {
            self.submit(model, command)
        } else {
            self.submit_key(model, command)
        };
        submitted.unwrap_or_else(|why| self.refuse(model, request, why))
    }
}
