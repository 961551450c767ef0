//! The phrases of replab that slow tests wait for, where no state or public function can take their place.
//!
//! Each phrase is listed under the source file that has it. A phrase that the code assembles from parts is listed under
//! a snapshot that shows it. After a rewording, the quick test in `tests/e2e/phrases.rs` names the constants to update.

#![allow(dead_code, reason = "each test program uses another part")]

/// Stands for a value in a phrase, where the source has a format argument.
pub const PLACEHOLDER: &str = "{}";

/// Replaces the phrase's first placeholders with these values.
pub fn fill(phrase: &str, values: &[&str]) -> String {
    let mut text = phrase.to_owned();
    for value in values {
        assert!(
            text.contains(PLACEHOLDER),
            "{phrase:?} has no placeholder for {value:?}"
        );
        text = text.replacen(PLACEHOLDER, value, 1);
    }
    text
}

pub struct Phrase {
    pub name: &'static str,
    pub text: &'static str,
    /// The file that must contain the text, relative to the repository's root.
    pub file: &'static str,
}

macro_rules! phrases {
    ($($file:literal { $($name:ident = $text:literal;)* })*) => {
        $($(pub const $name: &str = $text;)*)*

        pub const ALL: &[Phrase] = &[$($(Phrase { name: stringify!($name), text: $name, file: $file },)*)*];
    };
}

phrases! {
    "assets/new-lesson.toml" {
        TEMPLATE_INTRODUCTION = "We will name s1";
        TEMPLATE_EXPLANATION = "p has written each commit";
        TEMPLATE_FIRST_HINT = "Which server are the commits waiting for?";
        TEMPLATE_SECOND_HINT = "starts a server";
        TEMPLATE_SUMMARY = "What to remember";
    }
    "scenarios/01-first-steps.toml" {
        FIRST_LESSON = "First steps";
    }
    "src/app/class/notes.rs" {
        NO_LESSON_IN_PLAIN_NOTES = "no lesson is playing";
        LAB_ENDED = "lab {} has ended";
    }
    "src/app/progress.rs" {
        DONE_ON = "done {}";
    }
    "src/app/setup/search.rs" {
        PULL_FAILED = "Docker couldn't download its image, so the nodes run as processes.";
        USING_PROGRAMS = "using the programs in";
    }
    "src/runtime/docker/connect_error.rs" {
        DOCKER_STOPPED = "Docker isn't running";
    }
    "src/app/setup/waiting.rs" {
        STOP_WAITING = "press Enter to stop waiting";
    }
    "src/app/socket.rs" {
        OTHER_PROTOCOL = "use the replab that opened the lab";
    }
    "src/control/commands/handover.rs" {
        WRITES_MAY_BE_LOST = "writes may be lost";
    }
    "src/app/socket/directory.rs" {
        OF_LAB = "of lab {}";
    }
    "src/app/socket_client.rs" {
        CHOOSE_LAB = "choose one: --lab";
    }
    "src/app/start_screen/joined_class.rs" {
        FOLLOW_CLASS = "Follow the class";
    }
    "src/app/start_screen/menu.rs" {
        OPEN_SANDBOX = "Open the sandbox";
    }
    "src/app/terminal/screen.rs" {
        SUSPENDED = "replab is stopped";
        SUSPENDED_WITH_PID = "replab is stopped: resume it with `fg` or `kill -CONT {}`";
    }
    "src/app/terminal/suspend.rs" {
        CANNOT_SUSPEND = "replab can't be suspended here";
    }
    "src/cluster/command.rs" {
        DID_YOU_MEAN = "did you mean `{}`";
    }
    "src/control/commands/admit.rs" {
        READ_ONLY = "this lab is read-only";
    }
    "src/control/commands/lab.rs" {
    }
    "src/control/commands/patroni.rs" {
        LEASE_MAY_RENEW = "may still renew its lease";
    }
    "src/control/commands/patroni/managed.rs" {
        PATRONI_DECIDES = "Patroni decides when to fail over";
    }
    "src/lesson/playing.rs" {
        LESSON_STOPS_AT = "the lesson stops here, at step {} of {}";
    }
    "src/lesson/playing/feedback.rs" {
        ON_NODE = "on {}, {}";
    }
    "src/lesson/playing/your_turn.rs" {
        WRONG_NODE = "went to {}, but this step is for {}";
        WRONG_COMMAND = "this step asks for {}";
    }
    "src/lesson/script/mistake.rs" {
        TWO_PRIMARIES = "Two primaries are accepting writes";
        ACKNOWLEDGED_WRITE = "acknowledged write";
        LOST_BY_PROMOTION = "{} had more WAL than {}; {} {} lost.";
    }
    "src/cluster/lesson_policy.rs" {
        NO_LAB_COMMANDS = "use the shell and SQL";
    }
    "src/lesson/script/typed.rs" {
        LOG_SAYS = "{}'s log says: {}";
    }
    "src/lab/update/observations.rs" {
        STALLED = "replab was stalled";
    }
    "src/pg/sql/files.rs" {
        NOT_RELOADED = "has changed; not reloaded yet";
        INVALID_HBA_LINE = "of pg_hba.conf is wrong";
    }
    "src/report/learner.rs" {
        TASKS_SOLVED = "{} of {} tasks solved by {}";
        QUESTIONS_RIGHT = "{} of {} questions right";
    }
    "src/runtime/docker/reachability.rs" {
        FIREWALL_DROPS = "a firewall is probably dropping";
        PORTS_ELSEWHERE = "their ports are not at 127.0.0.1 here";
    }
    "src/ui/class.rs" {
        CLASS_POSITION = "lesson {} of {}";
        CLASS_SCHEDULE = "lesson {} of {} · minute {}, planned {} to {}";
    }
    "src/ui/class/notes.rs" {
        WAITING_FOR_LESSON = "Waiting for a lesson";
        NO_LESSON_IN_NOTES = "no lesson is running";
        NOTES_KEYS = "Space next";
        NEXT_NOTE = "note at text {}  {}";
        PROJECTOR_SHOWS = "The projector shows {}";
    }
    "src/ui/input.rs" {
        RECORDING_IS_READ_ONLY = "a recording can't be changed";
        VIEWING_PAST = "viewing the past";
        PASTE_IGNORED = "pasted text does nothing here";
    }
    "src/ui/input/bindings/actions.rs" {
        QUESTION_OPEN = "a question is open";
        RETURN_TO_LESSON = "X returns to the lesson";
    }
    "src/ui/input/bindings/binding.rs" {
        ONLY_SHELLS = "this task gives you only the shells";
    }
    "src/ui/input/bindings/instructions.rs" {
        SELECT_NODE = "select {} ";
        WITH_ARROW_KEYS = "with the arrow keys";
        CHOOSE_IN_WINDOW = "choose it there";
        PRESS_KEY = "press ";
        TYPE_COMMAND = "type :";
    }
    "src/ui/input/stray_typing.rs" {
        TYPING_OUTSIDE_SHELL = "You are typing outside the shell";
        NOTICE_KEYS = "Enter or Esc closes";
    }
    "src/ui/panels/lesson.rs" {
        FINISHED_WITH = "Finished: {}";
        LESSON_STOPPED = "The lesson has stopped";
        LEAVE_LESSON = "X leaves";
        AUTOPLAY_SPEED = "auto ×{}";
    }
    "src/ui/panels/lesson/mistake.rs" {
        TRY_AGAIN = "you can try again";
    }
    "src/ui/panels/lesson/repair_check.rs" {
        TEST_OFFER = "Press F4 to test";
    }
    "src/ui/panels/lesson/votes.rs" {
        VOTES_SO_FAR = "{} so far";
    }
    "src/ui/panels/lesson/next.rs" {
        HINT_OFFER = "H for a hint";
        SOLUTION_OFFER = "H for a solution";
        ALREADY_DONE = "this is already done";
        ANSWER_KEYS = "1 to {}";
        ANSWERS = " answers";
        ANSWERS_OR_HINT = "answers, H gives a hint";
        ENDS_VOTE = "Space ends the vote";
        REREADING = "Space goes forward";
        REBUILDING = "rebuilding the cluster, and";
    }
    "src/ui/panels/lesson/rebuild.rs" {
        PUTS_CLUSTER_BACK = "puts the cluster back";
        REPLAYS_STEPS = "replays the steps up to this text";
        OPENS_NEW_LAB = "opens a new lab";
        FILE_ERROR = "Not reloaded";
    }
    "src/ui/saved_progress.rs" {
        STILL_TO_PLAY = "Still to play in this stage: {}.";
    }
    "src/ui/panels/lesson/text.rs" {
        RIGHT_ANSWER = "✔ Right:";
    }
    "src/ui/panels/lesson/turn.rs" {
        YOUR_TURN = "Your turn";
        SHELL_SHOWS_COMMANDS = "for a shell, which shows";
        LAB_DOES_IT = "Space: the lab does it";
        WRONG_SHELL = "this is {}'s shell";
        FIX_OFFER_IN_SHELL = "After Esc, Y shows a fix";
    }
    "src/ui/panels/terminal/render.rs" {
        SHELL_TITLE = "Shell on";
        PSQL_TITLE = "psql on {}";
        LEAVE_SHELL = "Esc lab keys";
        HIDE_SHELL = "Esc hides";
        START_AGAIN = "Enter starts it again";
        DISCONNECTED = "disconnected";
        WAITING_FOR_LOCK = "waiting for a lock";
        ANSWER_KEYS_IN_SHELL = "1-9 answers";
    }
    "src/ui/panels/topology/wal_bars/server.rs" {
        PRIMARY_BAR = "newest WAL";
    }
    "src/ui/past.rs" {
        REPLAY_PLAYING = "▶ replay";
        REPLAY_PAUSED = "■ replay";
    }
    "src/ui/screen/header.rs" {
        PANELS_HIDDEN = "the panels are hidden";
    }
    "src/ui/screen/header/headline.rs" {
        ALL_IS_WELL = "✔ OK";
        BLOCKED = "■ BLOCKED";
        STALE = "What you see may be stale";
    }
    "src/ui/screen/header/title.rs" {
        LIVE = "● live";
    }
    "src/ui/start_menu/progress.rs" {
        LESSONS_PLAYED = "{} of {} played";
    }
    "src/ui/view.rs" {
        PAST_OVERLAY = "the past";
    }
    "src/ui/windows/command.rs" {
        PROMPT_KEYS = "Tab completes";
    }
    "src/ui/windows/confirm.rs" {
        DESTROY_LAB = "destroy the lab";
        BACK_TO_START = "back to the start screen";
        LESSON_NOT_OVER = "This lesson isn't over";
        RESUME_LESSON = "Resume the lesson?";
        GIVE_UP = "Give up this task?";
        LESSON_ASKS_FOR = "The lesson asks for";
        SHELL_WARNING = "left functions";
        CONFIRMATION_OVERLAY = "a question";
    }
    "src/ui/windows/contents.rs" {
        CONTENTS_TITLE = "Steps of";
        TO_TEXT = "to text {}";
    }
    "src/ui/windows/help.rs" {
        HELP_KEYS = "type to search";
        TIME_TRAVEL = "Time travel";
    }
    "src/ui/windows/share.rs" {
        STOP_SHARING = "stops sharing";
    }
    "tests/diagnostics/what-runs.txt" {
        S1_NEEDS_THAW = "s1 is frozen; `thaw s1` first";
    }
    "tests/model/ui/screens/snapshots/model__ui__screens__shell__lesson_80x24.snap" {
        FOCUSED_SHELL = "▸Shell on ";
    }
    "tests/model/ui/screens/snapshots/model__ui__screens__console__two_in_task_80x24.snap" {
        FOCUSED_PSQL = "▸psql on ";
    }
    "tests/model/cluster/snapshots/model__cluster__patroni__patroni_160x45.snap" {
        NODES_UP = "nodes are up";
    }
    "tests/model/ui/snapshots/model__ui__readable__looks_60x20.snap" {
        SPACE_CONTINUES = "Space  continues";
    }
    "tests/model/ui/snapshots/model__ui__readable__stops_60x20.snap" {
        MORE_LINES = "lines more";
    }
    "tests/model/ui/snapshots/model__ui__screens__confirm_80x24.snap" {
        CONFIRM = "y  yes, do it";
    }
    "tests/model/ui/snapshots/model__ui__screens__lesson_over_80x24.snap" {
        FINISHED = "✔ Finished:";
    }
    "tests/model/ui/snapshots/model__ui__screens__frozen_80x24.snap" {
        S1_FROZEN = "❄ s1 frozen";
    }
}
