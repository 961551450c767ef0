//! Every field of the format: what it holds, and what it belongs to. The reader, the JSON schema and the documents are
//! generated from these tables.

use replab_data::terms::CommitLevel;

pub mod course;

#[derive(Clone, Copy, Debug)]
pub enum FieldKind {
    Text,
    /// A text, or several.
    Texts,
    /// Several texts.
    List,
    /// A whole number between these two, inclusive.
    Integer(u32, u32),
    /// One or several whole numbers between these two, inclusive.
    Integers(u32, u32),
    /// true or false.
    Flag,
    /// A time: "5s".
    Time,
    /// A date, with or without quotes.
    Date,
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
    /// A condition or a query with its value, or several.
    Goals,
    Table(&'static TableSchema),
    Tables(&'static TableSchema),
}

impl FieldKind {
    /// What is expected, for messages.
    pub(crate) fn describe_expected_value(self) -> String {
        match self {
            Self::Text => "a quoted string".to_owned(),
            Self::Texts => "a quoted string, or several in brackets".to_owned(),
            Self::List => "a list of strings in brackets".to_owned(),
            Self::Integer(from, to) => format!("a whole number from {from} to {to}"),
            Self::Integers(from, to) => format!("a whole number from {from} to {to}, or several in brackets"),
            Self::Flag => "true or false".to_owned(),
            Self::Time => "a time, like \"5s\", \"250ms\" or \"1m 30s\"".to_owned(),
            Self::Date => "a date, like \"2027-01-15 18:00 Europe/Berlin\"".to_owned(),
            Self::Scalar => "a string, a number, true or false".to_owned(),
            Self::Word(words) => format!("one of {}", words.join(", ")),
            Self::Rate => "a number of writes per second (1 to 1000000) or \"max\"".to_owned(),
            Self::Rows => "a list of rows, each in brackets: [[\"a\", 1], [\"b\", 2]]".to_owned(),
            Self::Goals => "a condition in quotes, a query in braces, or several in brackets".to_owned(),
            Self::Scalars | Self::Table(_) => "a table".to_owned(),
            Self::Tables(_) => "tables, each with its [[heading]]".to_owned(),
        }
    }
}

#[derive(Debug)]
pub struct Field {
    pub name: &'static str,
    pub kind: FieldKind,
    pub required: bool,
    /// For a step: the actions that it goes with; empty means all.
    pub with: &'static [&'static str],
    /// A description in a line.
    pub help: &'static str,
}

/// A table of the file.
#[derive(Debug)]
pub struct TableSchema {
    /// What messages call it: "a step".
    pub what: &'static str,
    pub fields: &'static [Field],
}

impl TableSchema {
    pub(crate) fn field(&self, name: &str) -> Option<&Field> {
        self.fields.iter().find(|field| field.name == name)
    }
}

const fn required_field(name: &'static str, kind: FieldKind, help: &'static str) -> Field {
    Field {
        name,
        kind,
        required: true,
        with: &[],
        help,
    }
}

const fn optional_field(name: &'static str, kind: FieldKind, help: &'static str) -> Field {
    Field {
        name,
        kind,
        required: false,
        with: &[],
        help,
    }
}

const fn action_specific_field(
    with: &'static [&'static str],
    name: &'static str,
    kind: FieldKind,
    help: &'static str,
) -> Field {
    Field {
        name,
        kind,
        required: false,
        with,
        help,
    }
}

/// What a step does: it has exactly one of these.
pub const ACTIONS: [&str; 9] = ["say", "observe", "do", "wait", "expect", "ask", "sql", "pause", "task"];

/// The actions with a text for the learner.
const TEXTS: [&str; 4] = ["say", "observe", "ask", "task"];

/// The keys that a text can introduce, by the labels of their rows in `ui::bindings::TABLE`.
const TOOLS: [&str; 5] = ["steps", "SQL", "time", "zoom", "help"];

/// How many built-in solutions a lesson may have.
pub(crate) const SOLUTIONS_MAX: u32 = 9;

/// Fields that may stand alone in a step, and then belong to the next one.
pub(crate) const ANNOTATIONS: [&str; 3] = ["chapter", "hint", "note"];

pub(crate) static LESSON: TableSchema = TableSchema {
    what: "a lesson",
    fields: &[
        required_field("title", FieldKind::Text, "the lesson's title"),
        required_field(
            "summary",
            FieldKind::Text,
            "a one-line summary of what the learner will see",
        ),
        optional_field("level", FieldKind::Text, "the intended audience"),
        optional_field(
            "minutes",
            FieldKind::Integer(1, 600),
            "how long the lesson takes, including reading",
        ),
        optional_field(
            "requires",
            FieldKind::Integer(10, 99),
            "the oldest major version of PostgreSQL that the lesson supports",
        ),
        optional_field(
            "cluster",
            FieldKind::Table(&CLUSTER),
            "the nodes; default: p with two standbys",
        ),
        optional_field("settings", FieldKind::Scalars, "PostgreSQL settings for every node"),
        optional_field("writer", FieldKind::Table(&WRITER), "the writer's initial settings"),
        optional_field(
            "vars",
            FieldKind::Scalars,
            "variables, used as ${name} in the steps' text",
        ),
        optional_field(
            "extra_standby_names",
            FieldKind::Texts,
            "names that a synchronous rule lists on purpose, although no node has them",
        ),
        optional_field("step", FieldKind::Tables(&STEP), "the steps, in order"),
        optional_field(
            "variant",
            FieldKind::Tables(&VARIANT),
            "a drill's possible causes: each run picks one for the lesson's task",
        ),
        optional_field(
            "own_server",
            FieldKind::Texts,
            "the cheat sheet recipes shown at the end of the lesson",
        ),
        optional_field(
            "see_also",
            FieldKind::Texts,
            "extra recipes, listed at the end of the lesson and opened with a key",
        ),
        OWN_RECIPES,
        optional_field(
            "student_copy",
            FieldKind::Text,
            "the original's fingerprint; `replab student-copy` sets it",
        ),
        optional_field(
            "encoded_variants",
            FieldKind::Text,
            "the encoded variants in a student's copy of a drill; `replab student-copy` sets it",
        ),
        optional_field(
            "original_has_sql",
            FieldKind::Flag,
            "gives the learner the same privileges as the original; `replab student-copy` sets it",
        ),
    ],
};

static VARIANT: TableSchema = TableSchema {
    what: "a variant",
    fields: &[
        required_field(
            "name",
            FieldKind::Text,
            "the cause's name in reports and the progress file",
        ),
        required_field(
            "cause",
            FieldKind::Text,
            "the one-line answer offered when the learner is asked for the cause",
        ),
        required_field(
            "explanation",
            FieldKind::Text,
            "how the cause leads to the symptom, in markdown; shown with the answer",
        ),
        required_field(
            "evidence",
            FieldKind::Text,
            "the quickest way to diagnose the cause, in markdown; shown after the answer",
        ),
        optional_field(
            "repair",
            FieldKind::Text,
            "the shortest safe repair, in markdown; the debrief compares it with the learner's repair",
        ),
        optional_field(
            "restarts",
            FieldKind::Integer(0, 99),
            "how many times that repair starts or restarts a server; default: 0",
        ),
        optional_field(
            "rebuilds",
            FieldKind::Integer(0, 99),
            "how many servers that repair rebuilds; default: 0",
        ),
        optional_field("hint", FieldKind::Texts, "extra hints, shown after the task's hints"),
        optional_field(
            "step",
            FieldKind::Tables(&STEP),
            "the steps that break the cluster, and the solution steps that repair it",
        ),
    ],
};

/// The file of the shipped recipes.
pub(crate) static RECIPES: TableSchema = TableSchema {
    what: "a list of recipes",
    fields: &[OWN_RECIPES],
};

const OWN_RECIPES: Field = optional_field(
    "recipe",
    FieldKind::Tables(&RECIPE),
    "instructions for doing the same without replab; shown at the end, and never run",
);

static RECIPE: TableSchema = TableSchema {
    what: "a recipe",
    fields: &[
        optional_field(
            "name",
            FieldKind::Text,
            "the name that `own_server` uses to refer to a built-in recipe",
        ),
        required_field("title", FieldKind::Text, "what it achieves"),
        optional_field("purpose", FieldKind::Text, "one sentence that says what it is for"),
        optional_field(
            "text",
            FieldKind::Text,
            "the explanation, in markdown; after the commands if there is a purpose",
        ),
        optional_field("needs", FieldKind::Texts, "the cheat sheet recipes to follow first"),
        optional_field(
            "warning",
            FieldKind::Text,
            "the harm that it can do, in markdown; shown before the commands",
        ),
        optional_field(
            "check",
            FieldKind::Text,
            "the query that shows whether the differences apply, or else the warning",
        ),
        optional_field(
            "differences",
            FieldKind::Texts,
            "what to do differently on other setups, in markdown",
        ),
        required_field("commands", FieldKind::Text, "what to type"),
        optional_field("query", FieldKind::Text, "the query that shows the effect"),
        optional_field("manual", FieldKind::Text, "the URL of a page in the manual"),
    ],
};

pub(crate) static TOPOLOGY: TableSchema = TableSchema {
    what: "a topology",
    fields: &[
        optional_field("node", FieldKind::Tables(&NODE), "the nodes, upstream first"),
        CLIENTS,
        DISTANCES,
        SUBSCRIPTIONS,
        optional_field("settings", FieldKind::Scalars, "PostgreSQL settings for every node"),
    ],
};

pub(crate) static CLUSTER: TableSchema = TableSchema {
    what: "the cluster",
    fields: &[
        optional_field(
            "standbys",
            FieldKind::Integer(0, 16),
            "the number of standbys (s1, s2, ...) that follow the primary, p",
        ),
        optional_field(
            "masters",
            FieldKind::Integer(2, 4),
            "instead of standbys: the number of primaries (a, b, ...) that replicate to each other",
        ),
        optional_field(
            "standbys_each",
            FieldKind::Integer(0, 3),
            "with masters: the number of standbys for each primary; default: 0",
        ),
        optional_field(
            "node",
            FieldKind::Tables(&NODE),
            "instead of standbys: the individual nodes, upstream first",
        ),
        optional_field(
            "archive",
            FieldKind::Word(&["off", "on", "always"]),
            "archive_mode of every node, with the lab's archive_command",
        ),
        optional_field(
            "patroni",
            FieldKind::Flag,
            "p, s1 and s2 run under Patroni, with etcd; always as processes",
        ),
        optional_field(
            "etcd",
            FieldKind::Integer(1, 3),
            "with patroni: the number of etcd members, 1 or 3; default: 1",
        ),
        optional_field(
            "haproxy",
            FieldKind::Flag,
            "with patroni: makes HAProxy available in the shells",
        ),
        CLIENTS,
        DISTANCES,
        SUBSCRIPTIONS,
    ],
};

const SUBSCRIPTIONS: Field = optional_field(
    "subscription",
    FieldKind::Tables(&SUBSCRIPTION),
    "the logical replication subscriptions between groups",
);

static SUBSCRIPTION: TableSchema = TableSchema {
    what: "a subscription",
    fields: &[
        required_field("from", FieldKind::Text, "the group that publishes"),
        required_field("to", FieldKind::Text, "the group that subscribes"),
        optional_field(
            "origin",
            FieldKind::Word(&["none", "any"]),
            "none: only changes made on the publisher (PostgreSQL 16 and later); any: also changes replicated to it",
        ),
    ],
};

const CLIENTS: Field = optional_field(
    "clients",
    FieldKind::Text,
    "the clients' region; default: the initial primary's region",
);
const DISTANCES: Field = optional_field(
    "distance",
    FieldKind::Tables(&DISTANCE),
    "the distances between regions",
);

static DISTANCE: TableSchema = TableSchema {
    what: "a distance",
    fields: &[
        required_field("between", FieldKind::List, "the two regions"),
        required_field("round_trip", FieldKind::Time, "the round-trip time, up to 2s"),
    ],
};

static NODE: TableSchema = TableSchema {
    what: "a node",
    fields: &[
        required_field(
            "name",
            FieldKind::Text,
            "its name: a-z, 0-9 and _, starting with a letter",
        ),
        optional_field("follows", FieldKind::Text, "the node it follows; omit for the primary"),
        optional_field(
            "group",
            FieldKind::Text,
            "the node's group, if the lab has several; each group has its own primary and clients",
        ),
        optional_field(
            "region",
            FieldKind::Text,
            "the node's region; default: its upstream's region",
        ),
    ],
};

pub(crate) static WRITER: TableSchema = TableSchema {
    what: "the writer",
    fields: &[
        optional_field("clients", FieldKind::Integer(0, 64), "how many clients write"),
        optional_field(
            "rate",
            FieldKind::Rate,
            "writes per second across all clients, or \"max\"",
        ),
        optional_field(
            "commit",
            FieldKind::Word(CommitLevel::WORDS),
            "synchronous_commit for the writer's sessions; without it, they use the server's",
        ),
        optional_field("paused", FieldKind::Flag, "whether the writer starts paused"),
    ],
};

pub(crate) static GOAL_QUERY: TableSchema = TableSchema {
    what: "a goal's query",
    fields: &[
        optional_field(
            "shell",
            FieldKind::Text,
            "instead of sql and value: a shell command that must exit with 0",
        ),
        optional_field(
            "sql",
            FieldKind::Text,
            "the query; the lab repeats it, read-only, as the lesson's role",
        ),
        required_field("on", FieldKind::Text, "the node to run the check on"),
        optional_field(
            "value",
            FieldKind::Scalar,
            "the single value that the query must return",
        ),
        optional_field(
            "name",
            FieldKind::Text,
            "the label shown on screen; default: the text of the check",
        ),
    ],
};

static EXPERIMENT: TableSchema = TableSchema {
    what: "an experiment",
    fields: &[
        required_field("claim", FieldKind::Text, "what it shows if it passes, in a few words"),
        optional_field("fault", FieldKind::Texts, "the commands that cause the fault"),
        required_field("expect", FieldKind::Goals, "conditions and queries that must then hold"),
        optional_field("within", FieldKind::Time, "how soon they must hold; 15s by default"),
        optional_field("during", FieldKind::Time, "for how long they must hold"),
        optional_field(
            "undo",
            FieldKind::Texts,
            "the commands that undo the fault, whatever the result",
        ),
        required_field(
            "failure",
            FieldKind::Text,
            "what happened if it fails; this follows \"In the lab's test,\"",
        ),
    ],
};

static FEEDBACK: TableSchema = TableSchema {
    what: "feedback",
    fields: &[
        optional_field(
            "when",
            FieldKind::Texts,
            "conditions that must all hold for this feedback to apply",
        ),
        optional_field("say", FieldKind::Text, "the sentence"),
        optional_field(
            "sql",
            FieldKind::Text,
            "instead of say: a query that returns the sentence, or NULL",
        ),
        optional_field(
            "shell",
            FieldKind::Text,
            "instead of say: a shell command that prints the sentence, or nothing",
        ),
        optional_field("on", FieldKind::Text, "the node that runs sql or shell"),
    ],
};

pub static STEP: TableSchema = TableSchema {
    what: "a step",
    fields: &[
        optional_field(
            "say",
            FieldKind::Text,
            "narration in markdown; the first line is its heading",
        ),
        optional_field(
            "observe",
            FieldKind::Text,
            "highlights the effect of an action, in markdown; stays on screen until it has been read",
        ),
        optional_field(
            "do",
            FieldKind::Texts,
            "commands, run one after another; in a solution, \"hint 3\" stands for that hint's commands",
        ),
        optional_field(
            "wait",
            FieldKind::Text,
            "waits until the condition holds; the lesson ends if the wait times out",
        ),
        optional_field(
            "expect",
            FieldKind::Text,
            "a condition that must hold now; `within` sets a deadline, and `during` sets how long it must hold",
        ),
        optional_field(
            "ask",
            FieldKind::Text,
            "a question for the learner; the answer is revealed before the next text, or at the end",
        ),
        optional_field(
            "sql",
            FieldKind::Text,
            "SQL to run on a node and check; an unexpected error ends the lesson",
        ),
        optional_field(
            "pause",
            FieldKind::Time,
            "waits for this long while the cluster keeps running",
        ),
        optional_field(
            "task",
            FieldKind::Text,
            "what the learner must achieve, in markdown; shown until the goal is reached",
        ),
        optional_field("chapter", FieldKind::Text, "starts a chapter with this name"),
        optional_field("hint", FieldKind::Texts, "hints for the learner, gentlest first"),
        optional_field("note", FieldKind::Text, "shown only to the presenter"),
        optional_field("name", FieldKind::Text, "the step's name in reports"),
        optional_field(
            "since",
            FieldKind::Integer(10, 99),
            "the step runs only on this major version of PostgreSQL and later ones",
        ),
        optional_field(
            "until",
            FieldKind::Integer(10, 99),
            "the step runs only on this major version of PostgreSQL and earlier ones",
        ),
        optional_field(
            "solution",
            FieldKind::Integers(1, SOLUTIONS_MAX),
            "the step belongs to this solution (or these solutions) of the task above; learners find their own",
        ),
        optional_field(
            "repeat",
            FieldKind::Integer(1, 1000),
            "the step runs this many times; ${n} counts the runs, starting at 1",
        ),
        optional_field(
            "each",
            FieldKind::List,
            "the step runs once for each item; ${it} is the current item",
        ),
        action_specific_field(
            &TEXTS,
            "at",
            FieldKind::List,
            "what to look at: nodes and parts of the screen; for ask: shown with the answer",
        ),
        action_specific_field(
            &TEXTS,
            "show",
            FieldKind::List,
            "the metrics that the text mentions, shown with it: \"waiting\", \"lsn(p)\"; for ask: with the answer",
        ),
        action_specific_field(
            &["observe", "ask"],
            "holds",
            FieldKind::Texts,
            "one or more conditions that must hold while the text is read; for ask: while the answer is read",
        ),
        action_specific_field(
            &["do"],
            "you",
            FieldKind::Flag,
            "the learner performs this step; replab explains how, and Space lets the lab do it instead",
        ),
        action_specific_field(
            &["do"],
            "done",
            FieldKind::Goals,
            "with you = true: conditions and queries that must all hold to complete the step, however the \
             learner gets there",
        ),
        action_specific_field(
            &["do", "task"],
            "feedback",
            FieldKind::Tables(&FEEDBACK),
            "messages about the learner's progress; the first entry that produces a message is shown",
        ),
        action_specific_field(
            &["say", "observe"],
            "tool",
            FieldKind::Word(&TOOLS),
            "a key that the text introduces; replab names the key and explains what it shows",
        ),
        action_specific_field(
            &["do"],
            "together",
            FieldKind::Flag,
            "runs all the commands at the same time",
        ),
        action_specific_field(
            &["do", "sql"],
            "refused",
            FieldKind::Text,
            "the lab or PostgreSQL must refuse with a message that contains this text",
        ),
        action_specific_field(
            &["do", "sql"],
            "may_fail",
            FieldKind::Flag,
            "commands or SQL may be refused or fail; the lesson continues",
        ),
        action_specific_field(
            &["task"],
            "hides_journal",
            FieldKind::Flag,
            "earlier journal entries stay hidden until the goal is reached",
        ),
        action_specific_field(
            &["task"],
            "hides_panels",
            FieldKind::Flag,
            "like hides_journal and shell_only, and the panels are hidden too; `why` opens them, and counts as a hint",
        ),
        action_specific_field(
            &["task"],
            "reveals_causes",
            FieldKind::Flag,
            "the journal reports why a node is broken, and `why` doesn't count as a hint",
        ),
        action_specific_field(
            &["task"],
            "goal",
            FieldKind::Goals,
            "conditions and queries: the goal is reached when all of them hold at once",
        ),
        action_specific_field(
            &["task"],
            "forbid",
            FieldKind::Texts,
            "conditions: the task fails as soon as one of them holds",
        ),
        action_specific_field(
            &["task"],
            "test",
            FieldKind::Texts,
            "experiments that must pass once the goal holds",
        ),
        action_specific_field(
            &["task"],
            "experiment",
            FieldKind::Tables(&EXPERIMENT),
            "your own experiments, which cause a fault, check conditions and undo the fault",
        ),
        action_specific_field(
            &["task"],
            "shell_only",
            FieldKind::Flag,
            "the learner has only the shell and SQL: lab commands that change the cluster are refused",
        ),
        action_specific_field(
            &["do", "wait", "expect", "sql", "task"],
            "within",
            FieldKind::Time,
            "the time limit; for do: per command; for task: to reach the goal after a solution's last step",
        ),
        action_specific_field(
            &["expect", "task"],
            "during",
            FieldKind::Time,
            "how long the condition must keep holding",
        ),
        action_specific_field(
            &["ask", "task"],
            "points",
            FieldKind::Integer(0, 1000),
            "the points for a correct first answer, or for the learner's own solution; default: 1",
        ),
        action_specific_field(&["ask"], "choices", FieldKind::List, "the possible answers, 2 to 9"),
        action_specific_field(
            &["ask"],
            "answer",
            FieldKind::Integer(1, 9),
            "the number of the correct choice, starting at 1",
        ),
        action_specific_field(
            &["ask"],
            "why",
            FieldKind::Text,
            "the explanation, in markdown: shown with the answer",
        ),
        action_specific_field(
            &["ask"],
            "encoded_answer",
            FieldKind::Text,
            "the encoded `answer` and `why` in a student's copy; `replab student-copy` sets it",
        ),
        action_specific_field(
            &["sql"],
            "on",
            FieldKind::Text,
            "the node; not needed for a session that is already open",
        ),
        action_specific_field(
            &["sql"],
            "session",
            FieldKind::Text,
            "the persistent session to run the SQL in; default: a temporary session",
        ),
        action_specific_field(
            &["sql"],
            "background",
            FieldKind::Flag,
            "the lesson continues while it runs; needs a session",
        ),
        action_specific_field(
            &["sql"],
            "value",
            FieldKind::Scalar,
            "the single value that the SQL must return",
        ),
        action_specific_field(
            &["sql"],
            "rows",
            FieldKind::Rows,
            "the exact rows that the SQL must return",
        ),
        action_specific_field(
            &["sql"],
            "error",
            FieldKind::Text,
            "the SQLSTATE that the SQL must fail with",
        ),
        action_specific_field(
            &["sql"],
            "notice",
            FieldKind::Text,
            "text that a notice or warning must contain",
        ),
    ],
};
