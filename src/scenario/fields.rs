//! Every field of the format: what it holds, and what it belongs to. The reader, the JSON schema and the documents are generated from these tables.

use crate::model::basics::terms::CommitLevel;

/// What a field holds.
#[derive(Clone, Copy, Debug)]
pub enum Kind {
    /// Text.
    Text,
    /// A text, or several.
    Texts,
    /// Several texts.
    List,
    /// A whole number from .. to.
    Whole(u32, u32),
    /// A whole number from .. to, or several.
    Wholes(u32, u32),
    /// true or false.
    Flag,
    /// A time: "5s".
    Time,
    /// A text, a number, true or false.
    Scalar,
    /// One of these words.
    Word(&'static [&'static str]),
    /// A number of writes a second, or "max".
    Rate,
    /// Rows: an array of arrays of scalars.
    Rows,
    /// Scalars under names that the author chooses.
    Scalars,
    /// A table of fields.
    Table(&'static Shape),
    /// Several tables.
    Tables(&'static Shape),
}

impl Kind {
    /// What is expected, for messages.
    pub fn in_words(self) -> String {
        match self {
            Self::Text => "a text in quotes".to_owned(),
            Self::Texts => "a text in quotes, or several in brackets".to_owned(),
            Self::List => "several texts in brackets".to_owned(),
            Self::Whole(from, to) => format!("a whole number from {from} to {to}"),
            Self::Wholes(from, to) => format!("a whole number from {from} to {to}, or several in brackets"),
            Self::Flag => "true or false".to_owned(),
            Self::Time => "a time, like \"5s\", \"250ms\" or \"1m 30s\"".to_owned(),
            Self::Scalar => "a text, a number, true or false".to_owned(),
            Self::Word(words) => format!("one of {}", words.join(", ")),
            Self::Rate => "a number of writes per second (1 to 1000000) or \"max\"".to_owned(),
            Self::Rows => "rows in brackets, each in brackets: [[\"a\", 1], [\"b\", 2]]".to_owned(),
            Self::Scalars | Self::Table(_) => "a table".to_owned(),
            Self::Tables(_) => "tables, each with its [[heading]]".to_owned(),
        }
    }
}

/// One field.
#[derive(Debug)]
pub struct Field {
    /// Its name.
    pub name: &'static str,
    /// What it holds.
    pub kind: Kind,
    /// Whether it must be there.
    pub required: bool,
    /// For a step: the actions that it goes with; empty means all.
    pub with: &'static [&'static str],
    /// A description in a line.
    pub help: &'static str,
}

/// A table of the file.
#[derive(Debug)]
pub struct Shape {
    /// What messages call it: "a step".
    pub what: &'static str,
    /// Its fields.
    pub fields: &'static [Field],
}

impl Shape {
    /// The field of this name.
    pub fn field(&self, name: &str) -> Option<&Field> {
        self.fields.iter().find(|field| field.name == name)
    }
}

const fn must(name: &'static str, kind: Kind, help: &'static str) -> Field {
    Field { name, kind, required: true, with: &[], help }
}

const fn may(name: &'static str, kind: Kind, help: &'static str) -> Field {
    Field { name, kind, required: false, with: &[], help }
}

const fn of(with: &'static [&'static str], name: &'static str, kind: Kind, help: &'static str) -> Field {
    Field { name, kind, required: false, with, help }
}

/// Released field names and their standard names. Files may use either.
pub const ALIASES: [(&str, &str); 3] = [("look", "observe"), ("way", "solution"), ("place", "region")];

/// What a step does: it has exactly one of these.
pub const ACTIONS: [&str; 9] = ["say", "look", "do", "wait", "expect", "ask", "sql", "pause", "task"];

/// The actions with a text for the learner.
const TEXTS: [&str; 4] = ["say", "look", "ask", "task"];

/// The keys that a text can introduce, by the labels of their rows in `ui::bindings::TABLE`.
const TOOLS: [&str; 5] = ["steps", "SQL", "time", "zoom", "help"];

/// How many built-in solutions a lesson may have.
pub const WAYS_MAX: u32 = 9;

/// Fields that may stand alone in a step, and then belong to the next one.
pub const TRIMMINGS: [&str; 3] = ["chapter", "hint", "note"];

/// A lesson.
pub static LESSON: Shape = Shape {
    what: "a lesson",
    fields: &[
        must("title", Kind::Text, "what it is called"),
        must("summary", Kind::Text, "what one will see, in a line"),
        may("level", Kind::Text, "the intended audience"),
        may("minutes", Kind::Whole(1, 600), "how long it takes, with reading"),
        may("requires", Kind::Whole(10, 99), "the major version of PostgreSQL that it needs at least"),
        may("cluster", Kind::Table(&CLUSTER), "the nodes; p with two standbys when left out"),
        may("settings", Kind::Scalars, "PostgreSQL settings of every node"),
        may("writer", Kind::Table(&WRITER), "the writer's initial settings"),
        may("vars", Kind::Scalars, "what ${name} stands for in the texts of the steps"),
        may("step", Kind::Tables(&STEP), "the steps, in order"),
    ],
};

/// A topology.
pub static TOPOLOGY: Shape = Shape {
    what: "a topology",
    fields: &[
        may("node", Kind::Tables(&NODE), "the nodes, upstream first"),
        CLIENTS,
        DISTANCES,
        SUBSCRIPTIONS,
        may("settings", Kind::Scalars, "PostgreSQL settings of every node"),
    ],
};

static CLUSTER: Shape = Shape {
    what: "the cluster",
    fields: &[
        may("standbys", Kind::Whole(0, 16), "primary p and this many standbys s1, s2, ..."),
        may("node", Kind::Tables(&NODE), "or node by node, upstream first"),
        CLIENTS,
        DISTANCES,
        SUBSCRIPTIONS,
    ],
};

const SUBSCRIPTIONS: Field =
    may("subscription", Kind::Tables(&SUBSCRIPTION), "which group gets what another one writes (logical replication)");

static SUBSCRIPTION: Shape = Shape {
    what: "a subscription",
    fields: &[
        must("from", Kind::Text, "the group that publishes"),
        must("to", Kind::Text, "the group that subscribes"),
        may(
            "origin",
            Kind::Word(&["none", "any"]),
            "none: only what is written there itself (PostgreSQL 16 and later); any: also what it got from others",
        ),
    ],
};

const CLIENTS: Field = may("clients", Kind::Text, "the clients' region; default: that of the initial primary");
const DISTANCES: Field = may("distance", Kind::Tables(&DISTANCE), "the distances between regions");

static DISTANCE: Shape = Shape {
    what: "a distance",
    fields: &[
        must("between", Kind::List, "the two regions"),
        must("round_trip", Kind::Time, "the round-trip time, up to 2s"),
    ],
};

static NODE: Shape = Shape {
    what: "a node",
    fields: &[
        must("name", Kind::Text, "its name: a-z, 0-9 and _, a letter first"),
        may("follows", Kind::Text, "the node it follows; omit for the primary"),
        may("group", Kind::Text, "its group, where the lab has several: each has a primary and clients of its own"),
        may("place", Kind::Text, "its region; default: that of its upstream"),
    ],
};

static WRITER: Shape = Shape {
    what: "the writer",
    fields: &[
        may("clients", Kind::Whole(0, 64), "how many clients write"),
        may("rate", Kind::Rate, "writes per second over all clients, or \"max\""),
        may("commit", Kind::Word(CommitLevel::WORDS), "synchronous_commit of its sessions"),
        may("paused", Kind::Flag, "whether it starts paused"),
    ],
};

/// A step.
pub static STEP: Shape = Shape {
    what: "a step",
    fields: &[
        may("say", Kind::Text, "narration in markdown; the first line is its heading"),
        may("look", Kind::Text, "highlights the effect of an action, in markdown; stays until it is read"),
        may("do", Kind::Texts, "commands, each when the one before it is done"),
        may("wait", Kind::Text, "continues when the condition holds; if it doesn't in time, the lesson ends there"),
        may("expect", Kind::Text, "the condition must hold: now, within a time, and then during a time"),
        may("ask", Kind::Text, "a question, answered before the next text or at the end: predict, watch, compare"),
        may("sql", Kind::Text, "SQL on a node, and what it must give; an error that isn't expected ends the lesson"),
        may("pause", Kind::Time, "waits that long; the cluster keeps running"),
        may("task", Kind::Text, "what the learner is to reach, in markdown: it stays until the goal is reached"),
        may("chapter", Kind::Text, "a chapter of that name starts here"),
        may("hint", Kind::Texts, "hints for the learner, the mildest first"),
        may("note", Kind::Text, "shown only to the presenter"),
        may("name", Kind::Text, "what the step is called in reports"),
        may("since", Kind::Whole(10, 99), "the step runs only on this major version of PostgreSQL and later ones"),
        may("until", Kind::Whole(10, 99), "the step runs only on this major version of PostgreSQL and earlier ones"),
        may(
            "way",
            Kind::Wholes(1, WAYS_MAX),
            "the step belongs to this solution (or these solutions) of the task above; learners find their own",
        ),
        may("repeat", Kind::Whole(1, 1000), "the step runs this many times; ${n} is the number, from 1"),
        may("each", Kind::List, "the step runs once for each; ${it} is the text"),
        of(&TEXTS, "at", Kind::List, "what to look at: nodes and parts of the screen; of ask: with the answer"),
        of(
            &TEXTS,
            "show",
            Kind::List,
            "the metrics that the text mentions, shown with it: \"waiting\", \"lsn(p)\"; of ask: with the answer",
        ),
        of(
            &["look", "ask"],
            "holds",
            Kind::Text,
            "a condition that must hold while the text is read; of ask: while the answer is",
        ),
        of(
            &["do"],
            "you",
            Kind::Flag,
            "the learner gives this one command; the program says how, and Space lets the lab do it",
        ),
        of(
            &["say", "look"],
            "tool",
            Kind::Word(&TOOLS),
            "a key that the text introduces; the program says which key it is and what it shows",
        ),
        of(&["do"], "together", Kind::Flag, "all the commands at once"),
        of(&["do", "sql"], "refused", Kind::Text, "a part of the message with which the lab or PostgreSQL must refuse"),
        of(&["do"], "may_fail", Kind::Flag, "commands may be refused or fail; the lesson continues"),
        of(
            &["task"],
            "hides_journal",
            Kind::Flag,
            "earlier journal entries stay hidden until the goal is reached",
        ),
        of(&["task"], "goal", Kind::Texts, "conditions: the goal is reached when all of them hold at once"),
        of(
            &["do", "wait", "expect", "sql", "task"],
            "within",
            Kind::Time,
            "the time it may take; of do: each command; of task: the goal, after the last step of a solution",
        ),
        of(&["expect", "task"], "during", Kind::Time, "how long it must then hold"),
        of(&["ask"], "choices", Kind::List, "what can be answered, 2 to 9"),
        of(&["ask"], "answer", Kind::Whole(1, 9), "which of them is right, from 1"),
        of(&["ask"], "why", Kind::Text, "the explanation, in markdown: shown with the answer"),
        of(&["sql"], "on", Kind::Text, "the node; a session that is open knows it"),
        of(&["sql"], "session", Kind::Text, "the persistent session it runs in; default: a temporary one"),
        of(&["sql"], "background", Kind::Flag, "the lesson continues while it runs; needs a session"),
        of(&["sql"], "value", Kind::Scalar, "it must give one row with this one value"),
        of(&["sql"], "rows", Kind::Rows, "it must give exactly these rows"),
        of(&["sql"], "error", Kind::Text, "it must fail with this SQLSTATE"),
        of(&["sql"], "notice", Kind::Text, "a notice or warning must have this in it"),
    ],
};
