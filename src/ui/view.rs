//! View state: focus, selection, windows, scroll. Never recorded, nor part of the model: looking at the past moves no
//! cursor.

use std::any::Any;
use std::collections::BTreeMap;
use std::fmt::Debug;

use ratatui::buffer::Buffer;
use replab_cluster::Node;
use replab_cluster::incident::IncidentLog;
use replab_data::tone::Tone;
use replab_data::{NodeName, Stamp};
use replab_lab::{Lab, LabModel};
use replab_lesson::condition::{Condition, Metric, QuantityValue};
use replab_lesson::script::{HighlightTarget, ScreenPart, Script};

use crate::class::agenda::Agenda;
use crate::class::{ClassStatus, Schedule};
use crate::input::held_key::HeldKey;
use crate::input::keys::{Intent, Key};
use crate::input::stray_typing::PressedLetter;
use crate::next_lesson::NextLesson;
use crate::panels::terminal::{Program, Terminals};
use crate::saved_progress::{SavedProgress, StageStatus};
use crate::suggestions::Suggestions;
use crate::theme::{ColourMode, Glyphs, Shade, Theme};
use crate::windows::input_line::InputLine;

mod sandbox;
mod steady_estimate;
mod toast;

pub use steady_estimate::SteadyEstimate;
pub(crate) use toast::Request;
pub use toast::Toast;

/// A panel of the main screen.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Panel {
    /// The nodes and the links between them.
    #[default]
    Cluster,
    /// How far each standby is behind.
    Replication,
    /// The leader key, etcd, and what each Patroni believes.
    Patroni,
    /// The commits that wait.
    Commits,
    /// The synchronous rule in words.
    Rule,
    /// Tried and acknowledged writes.
    Writes,
    /// How stale reads are.
    Reads,
    /// The watched query's rows on each server.
    Rows,
    /// The results of the last `compare`.
    Compared,
    /// The incident on a time axis.
    Timeline,
    /// The graph of replication lag.
    Lag,
    /// The sequence diagram of the last `trace`.
    Trace,
    /// The chart of commit latency.
    Latency,
    /// The chart of commits per second.
    Throughput,
    /// The WAL that slots keep, and the free disk space.
    Slots,
    /// What happened.
    Journal,
    /// The shell commands that a lesson has typed.
    Transcript,
    Lesson,
    /// The `:` prompt or the terminals. It takes all keys, so Tab skips it: it is not in [`Self::ALL`].
    Console,
}

impl Panel {
    pub const ALL: [Self; 18] = [
        Self::Cluster,
        Self::Replication,
        Self::Patroni,
        Self::Commits,
        Self::Rule,
        Self::Writes,
        Self::Reads,
        Self::Rows,
        Self::Compared,
        Self::Timeline,
        Self::Lag,
        Self::Trace,
        Self::Latency,
        Self::Throughput,
        Self::Slots,
        Self::Journal,
        Self::Transcript,
        Self::Lesson,
    ];

    /// The panels that there are now, in the order of Tab.
    pub(super) fn all_available(model: LabModel) -> Vec<Self> {
        let mut all = Self::ALL;
        // The lesson, the last of them, comes first.
        all.rotate_right(1);
        // A sandbox shows the timeline already, so Tab goes through the others, and ends there.
        if model.script().is_none() {
            all.sort_by_key(|panel| *panel == Self::Timeline);
        }
        all.into_iter().filter(|panel| panel.is_available(model)).collect()
    }

    pub(super) fn is_available(self, model: LabModel) -> bool {
        match self {
            Self::Lesson => model.script().is_some(),
            Self::Transcript => !crate::panels::transcript::entries(model).is_empty(),
            Self::Patroni => model.patroni.is_some(),
            Self::Reads => model.readers.plan.is_some(),
            Self::Rows => model.shared.watch.is_some(),
            Self::Trace => !model.shared.traces.is_empty(),
            Self::Compared => !model.shared.comparisons.is_empty(),
            _ => true,
        }
    }

    /// Whether it needs 80 columns and 10 lines.
    pub(super) fn is_diagram(self) -> bool {
        matches!(self, Self::Timeline | Self::Lag | Self::Trace)
    }

    /// The panel that a lesson points at, unless it points at a node.
    pub(crate) fn for_highlight(target: &HighlightTarget) -> Option<Self> {
        let HighlightTarget::Part(part) = target else {
            return None;
        };
        Some(match part {
            ScreenPart::Cluster | ScreenPart::Wal | ScreenPart::OwnRow => Self::Cluster,
            ScreenPart::Replication => Self::Replication,
            ScreenPart::Patroni => Self::Patroni,
            ScreenPart::Waiting => Self::Commits,
            ScreenPart::Rule => Self::Rule,
            ScreenPart::Writes => Self::Writes,
            ScreenPart::Reads => Self::Reads,
            ScreenPart::Rows => Self::Rows,
            ScreenPart::Compared => Self::Compared,
            ScreenPart::Timeline => Self::Timeline,
            ScreenPart::Lag => Self::Lag,
            ScreenPart::Trace => Self::Trace,
            ScreenPart::Latency => Self::Latency,
            ScreenPart::Rate => Self::Throughput,
            ScreenPart::Slots => Self::Slots,
            ScreenPart::Journal => Self::Journal,
        })
    }

    /// The lines with which the timeline or a graph shows everything, its frame included; None for other panels.
    pub(crate) fn wanted_height(self, model: LabModel) -> Option<u16> {
        match self {
            Self::Timeline => Some(crate::panels::timeline::needed_height(model)),
            Self::Lag | Self::Latency | Self::Throughput => Some(crate::panels::graphs::NEEDED_HEIGHT),
            _ => None,
        }
    }

    /// Its name on a tab.
    pub fn tab_label(self) -> &'static str {
        match self {
            Self::Commits => "Waiting",
            Self::Rule => "Words",
            Self::Trace => "Trace",
            Self::Latency => "Latency",
            Self::Throughput => "Rate",
            Self::Slots => "Slots",
            _ => self.title(),
        }
    }

    pub fn title(self) -> &'static str {
        match self {
            Self::Cluster => "Cluster",
            Self::Replication => "Replication",
            Self::Patroni => "Patroni",
            Self::Commits => "Commits waiting",
            Self::Rule => "In words",
            Self::Writes => "Writes",
            Self::Reads => "Reads",
            Self::Rows => "Rows",
            Self::Compared => "Compared",
            Self::Timeline => "History",
            Self::Lag => "Lag",
            Self::Trace => "One commit",
            Self::Latency => "Commit latency",
            Self::Throughput => "Throughput",
            Self::Slots => "Slots and disk",
            Self::Journal => "Journal",
            Self::Transcript => "The lab typed",
            Self::Lesson => "Lesson",
            Self::Console => "Console",
        }
    }
}

/// The result of a key handler, or why the key is unavailable.
pub type KeyResult<T> = Result<T, String>;

/// The result of a key in a window: whether the window stays open, and its intent for the app.
#[derive(Debug)]
pub enum WindowOutcome {
    Stay(Option<Intent>),
    Close(Option<Intent>),
}

/// A window over the screen. Each is one file in `windows`, with its state, its drawing and its keys.
pub trait Window: Any + Debug + Send {
    /// What the presenter's notes call it.
    fn name(&self) -> &'static str;

    /// The number of the group that it is about, if it names one. Otherwise it gets the model of the group shown.
    fn group(&self, _: &Lab) -> Option<usize> {
        None
    }

    fn draw(&self, buf: &mut Buffer, model: LabModel, view: &View);

    /// Takes a key. Meanwhile the window isn't among those of the view.
    fn key(&mut self, key: Key, model: LabModel, view: &mut View) -> WindowOutcome;

    /// Returns the line that takes pasted text, if there is one.
    fn input_line(&mut self) -> Option<&mut InputLine> {
        None
    }

    /// Whether Esc currently does something other than close the window.
    fn handles_esc(&self) -> bool {
        false
    }
}

/// The output medium, which decides what is drawn.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Medium {
    /// A terminal: everything.
    #[default]
    Terminal,
    /// An animation or image file: no key hints.
    Animation,
    /// A web page that shows the lesson text and the timeline outside the frame: the frame has neither, and no key
    /// hints.
    Page,
    /// A picture of one text for a talk: no keys, clock or labels that point.
    Slide,
}

impl Medium {
    /// Whether keys work in it, so that it shows tabs, the focus and the selection.
    pub(super) fn has_keys(self) -> bool {
        self == Self::Terminal
    }

    /// The lines at the bottom that aren't in the frame: the keys, and the time bar that only the past has.
    pub(super) fn hidden_bottom_rows(self, is_past: bool) -> u16 {
        match self {
            Self::Terminal => 0,
            Self::Page if is_past => 2,
            Self::Page | Self::Animation | Self::Slide => 1,
        }
    }
}

/// The state of the user interface.
#[derive(Debug, Default)]
pub struct View {
    pub medium: Medium,
    pub theme: Theme,
    /// The drawing characters that the terminal has.
    pub glyphs: Glyphs,
    /// The terminal's columns and rows as last reported; mouse clicks are looked up with them.
    pub size: (u16, u16),
    /// Whether replab gets the mouse; else the terminal selects text with it.
    pub mouse: bool,
    /// Whether quitting keeps the servers by default.
    pub keep: bool,
    /// Where the lesson stands in its class, if it is one.
    pub class: Option<Schedule>,
    /// A lecture's first screen, until a key is pressed or the lesson moves on.
    pub agenda: Option<Agenda>,
    /// In a class: the step whose explanation the presenter has asked for, after its output.
    pub explained_step: Option<usize>,
    pub next_lesson: NextLesson,
    /// What the finished lesson says about its stage.
    pub stage_status: Option<StageStatus>,
    /// The lesson's number in its course.
    pub lesson_number: Option<u32>,
    pub saved_progress: SavedProgress,
    /// Which attempt counts, in a sentence; None unless the lesson is handed in.
    pub attempt_rule: Option<String>,
    /// Whether the hand-in reaches the teacher by itself, as in a hosted class.
    pub hands_in_automatically: bool,
    /// Why the hand-in can't be written at the moment.
    pub hand_in_error: Option<String>,
    /// Why the lesson's file can't be played as it was last saved.
    pub file_error: Option<String>,
    /// Whether the user has gone back to an earlier text, whose screen is shown.
    pub shows_earlier_text: bool,
    /// The lesson's step at which `y` last copied a command, and the index of that command.
    pub copied_command: Option<(usize, usize)>,
    /// The audience, while the lab is shared.
    pub audience: Option<ClassStatus>,
    /// How this pair stands in a teacher's list, if it has joined one.
    pub pair: Option<String>,
    /// The number of the group shown.
    pub group: usize,
    /// The values of the lesson's metrics in a lab of several groups, by their spelling: a model knows only its own
    /// group.
    pub cross_group_values: BTreeMap<String, String>,
    /// The panel that arrows act on.
    pub focus: Panel,
    /// Panels by when they were last in focus, newest first: a shared pane shows the first of its own.
    pub recent: Vec<Panel>,
    pub suggestions: Option<Suggestions>,
    pub loss_estimate: SteadyEstimate,
    /// Whether the user has moved on since the last trace.
    pub is_trace_dismissed: bool,
    /// How many entries of the journal the view has reacted to.
    pub seen_journal_entries: usize,
    /// Whether the focused panel has the whole screen.
    pub zoom: bool,
    /// The focus to return to, where zooming moved it to the panel that the lesson points at.
    pub focus_before_zoom: Option<Panel>,
    /// Whether a sentence in large letters is above the panels.
    pub large: bool,
    /// The node that commands are for; None for the primary.
    pub node: Option<NodeName>,
    /// The number of the journal entry under the cursor; None follows the newest.
    pub journal: Option<usize>,
    /// First line shown, per panel that scrolls.
    pub scroll: BTreeMap<Panel, usize>,
    /// The step of the lesson whose text was shown last.
    pub shown_text_step: Option<usize>,
    /// Windows, the topmost last.
    pub windows: Vec<Box<dyn Window>>,
    /// The lines that were entered at the prompt, the newest last, each once.
    pub commands: Vec<String>,
    pub terminals: Terminals,
    /// Whether the console has the user's statements. It only does where there are no terminals: in the past, in exports
    /// and for viewers.
    pub shows_statements: bool,
    /// Whether the user, or the presenter's screen, has asked for them. If None, they are shown while psql is in use.
    pub wants_statements: Option<bool>,
    /// The answer to the last key.
    pub toast: Option<Toast>,
    /// The moment shown, while it is in the past.
    pub past: Option<Past>,
    /// What each group's timeline has up to the present, or to the end of the recording: in the past, a cursor moves
    /// along it.
    pub latest_incidents: Vec<IncidentLog>,
    /// Whether the graph shows lag as time; else in bytes.
    pub lag_as_time: bool,
    /// The step of the lesson that was the current one in the last frame.
    pub last_frame_step: Option<usize>,
    /// Whether the user has selected a node during that step.
    pub is_node_chosen: bool,
    /// When the key that is about to be handled was pressed, in milliseconds; None if it didn't come from the terminal.
    pub key_pressed_at_ms: Option<u64>,
    /// If the last key went to a window: until when an Enter is still meant for that window, in milliseconds.
    pub stray_enter_until_ms: Option<u64>,
    /// The last key, if it may be the first letter of a word.
    pub last_letter: Option<PressedLetter>,
    pub held_key: HeldKey,
}

impl View {
    /// The view at the start.
    pub fn new(colours: ColourMode, shade: Shade) -> Self {
        Self {
            theme: Theme::new(colours, shade),
            size: (80, 24),
            mouse: true,
            ..Self::default()
        }
    }

    /// The selected node: the one chosen, else the primary, else the first. After its removal from a sandbox, there is
    /// none.
    pub fn selected_node<'a>(&self, model: LabModel<'a>) -> Option<&'a Node> {
        let chosen = self.node.as_ref().and_then(|name| model.group.node(name));
        let was_removed = self
            .node
            .as_ref()
            .is_some_and(|name| model.removed_nodes.contains(name));
        if was_removed && model.script().is_none() {
            return chosen;
        }
        chosen
            .or_else(|| model.group.primary_node())
            .or_else(|| model.group.nodes.first())
    }

    /// Selects a node for the user.
    pub(super) fn select_node(&mut self, group: usize, node: NodeName) {
        self.group = group;
        self.node = Some(node);
        self.is_node_chosen = true;
    }

    /// The selected node, for a key that needs one.
    pub(super) fn require_selected_node<'a>(&self, model: LabModel<'a>) -> KeyResult<&'a Node> {
        self.selected_node(model)
            .ok_or_else(|| "no node is selected: ↑ and ↓ select one".to_owned())
    }

    /// The selected node, if this is the group shown: the cluster panel draws the others, too.
    pub(super) fn selected_node_in_group<'a>(&self, model: LabModel<'a>) -> Option<&'a NodeName> {
        let is_marked = model.number == self.group && (self.medium.has_keys() || self.node.is_some());
        if !is_marked {
            return None;
        }
        self.selected_node(model).map(|node| &node.name)
    }

    /// Whether the lesson has a panel.
    pub(super) fn has_lesson(&self, model: LabModel) -> bool {
        model.script().is_some() && self.medium != Medium::Page
    }

    /// Whether a task hides everything but its text and the shells. A page shows no shell, so it has the panels. An earlier
    /// text whose screen is unknown has none either, because the live cluster could contradict it.
    pub(super) fn hides_panels(&self, model: LabModel) -> bool {
        let script = model.script();
        let lacks_screen =
            script.is_some_and(|script| script.playback.reread.is_some() && !script.playback.has_earlier_screen);
        self.has_lesson(model) && (lacks_screen || model.shared.disclosure().hides_panels)
    }

    /// Whether a maximised panel covers the lesson's text.
    pub(super) fn hides_lesson(&self, model: LabModel) -> bool {
        self.zoom && !self.large && self.focus != Panel::Lesson && self.has_lesson(model)
    }

    /// Restores the maximised panel.
    pub(super) fn close_zoom(&mut self) {
        self.zoom = false;
        self.focus = self.focus_before_zoom.take().unwrap_or(self.focus);
    }

    /// What covers the cluster and takes the keys, in words: a window, or the past.
    pub fn overlay_name(&self) -> Option<&'static str> {
        match self.windows.last() {
            Some(window) => Some(window.name()),
            None if self.past.is_some() => Some("the past"),
            None if self.focused_program(Program::Psql).is_some() => Some("psql"),
            None => None,
        }
    }

    /// Copies the selected group, node and panel from another view. A page has no panel for the lesson, and never a
    /// terminal: it has the statements instead while psql is in use.
    pub fn copy_focus_from(&mut self, other: &Self) {
        self.group = other.group;
        self.node.clone_from(&other.node);
        self.recent.clone_from(&other.recent);
        self.is_trace_dismissed = other.is_trace_dismissed;
        self.wants_statements = Some(other.terminals.shows_psql() && other.terminals.is_used_since_text);

        let is_chosen =
            !matches!(other.focus, Panel::Lesson | Panel::Console) && (other.zoom || other.focus != Panel::Cluster);
        if is_chosen {
            self.focus = other.focus;
            self.zoom = other.zoom;
        } else {
            self.focus = Panel::Lesson;
            self.zoom = false;
        }
    }

    /// Keeps the timelines of the latest state, before an earlier one is shown.
    pub fn keep_latest_incidents(&mut self, latest: &Lab) {
        self.latest_incidents = latest.groups.iter().map(|group| group.incidents.clone()).collect();
    }

    pub fn focus_on(&mut self, panel: Panel) {
        self.focus = panel;
        self.bring_to_front(panel);
    }

    fn bring_to_front(&mut self, panel: Panel) {
        self.recent.retain(|p| *p != panel);
        self.recent.insert(0, panel);
    }

    /// Which of these was in focus last; else the first.
    pub(super) fn last_focused_panel(&self, among: &[Panel]) -> Option<Panel> {
        self.recent
            .iter()
            .copied()
            .find(|p| among.contains(p))
            .or_else(|| among.first().copied())
    }

    /// First line shown of a panel.
    pub(super) fn scroll_offset(&self, panel: Panel) -> usize {
        self.scroll.get(&panel).copied().unwrap_or(0)
    }

    /// Follows the lesson: reads the metrics of all groups, starts a new text at its top, and shows what it mentions.
    pub fn sync_with_lesson(&mut self, lab: &Lab) {
        self.cross_group_values = cross_group_values(lab);
        let model = lab.group_at(self.group);

        self.drop_outdated_toast(model);
        self.shows_earlier_text = model.script().is_some_and(|script| script.playback.reread.is_some());

        let text = model.script().and_then(Script::displayed_text_index);
        let is_new_text = std::mem::replace(&mut self.shown_text_step, text) != text;
        if is_new_text {
            // Another program can play the lesson without pressing a key.
            if lab.lesson().is_some_and(|script| script.page_number_and_total().0 > 1) {
                self.agenda = None;
            }
            self.scroll.remove(&Panel::Lesson);
            self.scroll.remove(&Panel::Trace);
            self.scroll.remove(&Panel::Transcript);
            if self.focus == Panel::Transcript {
                self.focus_on(Panel::Cluster);
            }
            self.focus_what_lesson_mentions(lab);
        }

        let step = model.script().map(|script| script.playback.at);
        if std::mem::replace(&mut self.last_frame_step, step) != step {
            self.is_node_chosen = false;
        }
        if self.past.is_none() && self.medium == Medium::Terminal {
            self.wants_statements = None;
            self.shows_statements = false;
        } else {
            self.shows_statements = self.wants_statements.unwrap_or_else(|| lab.shared.is_psql_in_use());
        }
        self.sync_terminals_with_lesson(model, is_new_text);
        self.zoom_for_full_screen_program();
        self.sync_terminals(lab);
    }

    /// Shows the group that a new text mentions, and the part that it points at, whatever was focused before.
    fn focus_what_lesson_mentions(&mut self, lab: &Lab) {
        let Some(script) = lab.script() else { return };
        let marked = script.highlights();
        let highlighted_group = marked.iter().find_map(|target| match target {
            HighlightTarget::Node(name) => lab.group_index_of_node(name),
            HighlightTarget::Part(_) => None,
        });
        let group_of_metrics = || {
            let metrics = &script.displayed_text_step()?.show;
            metrics.iter().find_map(|metric| only_group_of(metric, lab))
        };
        if let Some(group) = highlighted_group.or_else(group_of_metrics)
            && group != self.group
        {
            self.group = group;
            self.node = None;
        }

        if marked.is_empty() {
            // A focused trace takes the arrow keys, which the next step may need to select a node.
            if self.focus == Panel::Trace {
                self.focus_on(Panel::Cluster);
            }
            return;
        }

        self.recent.clear();
        let mut parts = marked.iter().filter_map(Panel::for_highlight);
        let has_own_pane = matches!(self.focus, Panel::Cluster | Panel::Lesson | Panel::Console);
        if !has_own_pane && !parts.clone().any(|part| part == self.focus) {
            self.focus = match parts.next() {
                Some(part) if self.zoom => part,
                _ => Panel::Cluster,
            };
        }
    }

    /// A metric's current value, even for a group that isn't shown.
    pub(super) fn metric(&self, metric: &Metric, model: LabModel) -> String {
        // As in the panels, the heartbeat alone is no lag.
        if metric.quantity_name() == "replay_lag"
            && let Some(name) = metric.node()
            && let Some(standby) = model.group.node(name)
            && model.lag_of(standby).idle
        {
            return metric.describe(&QuantityValue::Number(0.0));
        }

        self.cross_group_values
            .get(&metric.to_string())
            .cloned()
            .unwrap_or_else(|| metric.describe_current(model.state()))
    }

    /// A goal's target and its current state.
    pub(super) fn describe_goal(&self, condition: &Condition, model: LabModel) -> String {
        self.cross_group_values
            .get(&condition.text)
            .cloned()
            .unwrap_or_else(|| condition.describe_progress(model.state()))
    }

    /// The topmost window, if it is of this kind.
    pub fn top_window<W: Window>(&self) -> Option<&W> {
        let window: &dyn Any = self.windows.last()?.as_ref();
        window.downcast_ref()
    }

    /// Asks the app to copy a text. The toast reports no success, because a terminal doesn't answer, and many ignore
    /// the request.
    pub(super) fn copy_to_clipboard(&mut self, text: String, toast_suffix: &str) -> Intent {
        let toast = format!("asked the terminal to copy{toast_suffix}; some terminals ignore that");
        self.show_toast(Tone::Plain, toast);
        Intent::Copy(text)
    }
}

/// The values of the lesson's metrics and the progress of its goal, by their spelling. Empty in a lab of one group.
fn cross_group_values(lab: &Lab) -> BTreeMap<String, String> {
    if lab.group_count() <= 1 {
        return BTreeMap::new();
    }

    let mut values = lab.lesson_metric_values();
    if let Some(script) = lab.script() {
        for condition in script.current_goal_conditions() {
            if let Some(model) = lab
                .iter()
                .find(|model| condition.metric().belongs_to_group(model.state()))
            {
                values.insert(condition.text.clone(), condition.describe_progress(model.state()));
            }
        }
    }
    values
}

/// The number of the group that a metric belongs to, if it belongs to exactly one.
fn only_group_of(metric: &Metric, lab: &Lab) -> Option<usize> {
    let mut groups = (0..lab.group_count()).filter(|group| metric.belongs_to_group(lab.group_at(*group).state()));
    let first = groups.next()?;
    if groups.next().is_none() { Some(first) } else { None }
}

/// The moment shown of a recording, or of a running lab's past.
#[derive(Clone, Debug, PartialEq)]
pub struct Past {
    /// The moment shown.
    pub at: Stamp,
    /// The last recorded moment.
    pub end: Stamp,
    /// Whether it plays.
    pub playing: bool,
    /// The speed: an index into [`crate::past::SPEEDS`].
    pub speed: usize,
    /// Whether it is the past of a running lab; else it is a recording.
    pub live: bool,
    /// Whether it is the recording of a lesson, whose keys go from text to text.
    pub has_texts: bool,
    /// Where users and lessons did something, in thousandths of the whole, each once.
    pub marks: Vec<u16>,
    /// The text of the last of these before the moment shown.
    pub last_mark_text: String,
}
