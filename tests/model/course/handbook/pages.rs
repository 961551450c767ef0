//! The course handbook: a Markdown page for each lesson, and an index.

use std::fmt::Write as _;

use replab_lesson::script::{LessonQuery, QuizQuestion, ScriptFile, Step, StepKind};
use replab_scenario::Scenario;
use replab_scenario::course::{BUILT_IN, CourseLesson};
use replab_scenario::recipes::{Recipe, SHIPPED_RECIPES};

const COURSE_INTRO: &str = "\
# The course

To play a lesson on real servers, give its number, as in `replab play 01`. These pages contain the text of every lesson,
so that you can look something up or [prepare a class](../../teaching/class.md).

<!-- site: You can also [play recordings of the lessons in your browser](../../play/index.html). -->

An exercise's page reveals the cause and a solution, so play the exercise before you read it.

## Core path

If replication is new to you, play these two stages in order. Their lessons are marked ◆ in the full list below.
For an overview that needs no installation, read [How replication works](../replication.md).
";

const CHEAT_SHEET_INTRO: &str = "\
# Cheat sheet

These recipes show how to do what [the course](course/README.md) teaches on your own servers, with PostgreSQL 15 or later.
They are tested on plain servers, although the test skips installing packages and uses a stand-in for systemd.

The steps assume the cluster that the first recipes build. p is the primary, and its standbys s1 and s2 each use a slot
with their own name. There is no synchronous rule, archive, subscriber or other slot, unless the recipe is about one. If
your cluster has more, first read the recipe's list of *Other setups*. The commands below that list show what applies.

For logical replication, a is the publisher and b is the subscriber. *The rule* is short for `synchronous_standby_names`.
Replace the passwords `secret`, `admin` and `api` with your own. The prompt tells you where to type each
command, and an indented line continues the command above it:

- `p$` is the `postgres` user's shell on p, with PostgreSQL's programs on the `PATH`.
- `root@p$` is a root shell on p.
- `p=#` is `psql` on p, connected as a superuser.

Type one command at a time, read its result, and stop after any error. A line that begins with `#` is for you, so don't
type it. If it says to continue when a command shows something, repeat that command until it does.

If a service manager runs PostgreSQL, use it instead of `pg_ctl` to start and stop the server. On Debian and Ubuntu, that
is `pg_ctlcluster`. They keep `postgresql.conf` and `pg_hba.conf` in `/etc/postgresql`, so a base backup doesn't include
them. Create a standby or a restored copy with `pg_createcluster`, and copy p's settings and `pg_hba.conf` lines, but not
its paths. Then set `PGDATA` to the new cluster's data directory, and remove that directory before you follow the recipe.
`SHOW hba_file` gives you the path to use instead of `$PGDATA/pg_hba.conf`.

In a Patroni cluster, only Patroni may start and stop PostgreSQL, so don't use `pg_ctl` or your distribution's
`postgresql` service. To build such a cluster, follow the recipes in order from
[Install Patroni and etcd](#install-patroni-and-etcd) to [Start Patroni](#start-patroni).

";

/// The sections of the cheat sheet, each with the names of its recipes.
#[rustfmt::skip]
const CHEAT_SHEET_SECTIONS: [(&str, &str); 10] = [
    ("Streaming replication", "new-server remote-access prepare-primary standby cascade delayed-standby raise-limit"),
    ("Synchronous replication", "synchronous quorum commit-level waiting-commits cancel-wait"),
    ("Monitoring and read replicas", "lag heartbeat timeouts standby-queries read-your-writes"),
    ("Slots and WAL retention", "keep-wal slots idle-slot fetch-from-archive"),
    ("Switchover and failover", "switchover failover repoint stranded-rows rewind"),
    ("Applications", "connection-string safe-retry batches"),
    ("Logical replication", "publication subscription replica-identity row-filter add-column conflict cut-over \
        both-ways separate-keys slot-sync failover-slot change-stream"),
    ("Backup and restore", "archiving archive-timeout archive-always receive-wal base-backup test-restore find-drop \
        point-in-time recovery-timeline copy-table copy-rows"),
    ("Setting up Patroni", "patroni-install etcd patroni-config patroni-service patroni-adopt patroni-start haproxy"),
    ("Operating Patroni", "patroni-switchover patroni-restart patroni-reinit patroni-synchronous patroni-slots \
        patroni-failsafe patroni-watchdog patroni-no-failover"),
];

/// Replaces the entries that are nested under the course in the book's table of contents.
pub fn summary_with_lessons(summary: &str, lessons: &[Scenario]) -> String {
    const COURSE_LINK: &str = "(learning/course/README.md)\n";
    let (before, after) = summary.split_once(COURSE_LINK).expect("SUMMARY.md lists the course");

    let mut text = format!("{before}{COURSE_LINK}");
    for lesson in lessons {
        let ScriptFile { name, title, .. } = &lesson.script;
        let _ = writeln!(text, "  - [{} {title}](learning/course/{name}.md)", &name[..2]);
    }
    text.extend(after.split_inclusive('\n').skip_while(|line| line.starts_with("  - ")));
    text
}

/// The list of all pages.
pub fn contents(lessons: &[Scenario]) -> String {
    let mut text = COURSE_INTRO.to_owned();
    for stage in &BUILT_IN.stages {
        let minutes: u32 = stage.lessons.iter().filter_map(|at| lessons[*at].minutes).sum();
        let _ = writeln!(text, "\n### {}\n\nThese lessons take {minutes} minutes.\n", stage.title);
        for (n, at) in (1..).zip(&stage.lessons) {
            let ScriptFile { name, title, .. } = &lessons[*at].script;
            let _ = writeln!(text, "{n}. [{} {title}]({name}.md)", &name[..2]);
        }
    }

    for part in lessons.chunk_by(|a, b| position(a).part == position(b).part) {
        let _ = writeln!(
            text,
            "\n## {}\n\n| | lesson | minutes |\n|---|---|---|",
            position(&part[0]).part
        );
        for lesson in part {
            let ScriptFile {
                name, title, summary, ..
            } = &lesson.script;
            let minutes = lesson.minutes.map_or(String::new(), |n| n.to_string());
            let mark = if position(lesson).is_core { "◆ " } else { "" };
            let _ = writeln!(
                text,
                "| {} | {mark}[{title}]({name}.md): {summary} | {minutes} |",
                &name[..2]
            );
        }
    }
    text
}

fn position(lesson: &Scenario) -> &'static CourseLesson {
    BUILT_IN.lesson_of(&lesson.script.name).unwrap()
}

/// All recipes, each with the lessons that show or name it.
pub fn cheat_sheet(lessons: &[Scenario]) -> String {
    let mut text = CHEAT_SHEET_INTRO.to_owned();
    let mut body = String::new();
    let mut unlisted: Vec<&Recipe> = SHIPPED_RECIPES.iter().collect();
    for (heading, names) in CHEAT_SHEET_SECTIONS {
        let _ = writeln!(text, "- [{heading}](#{})", anchor(heading));
        let _ = writeln!(body, "\n## {heading}");
        for name in names.split_whitespace() {
            let recipe = unlisted.remove(unlisted.iter().position(|recipe| recipe.name == name).expect(name));
            let _ = writeln!(text, "  - [{}](#{})", recipe.title, anchor(&recipe.title));
            body += &cheat_sheet_entry(recipe, lessons);
        }
    }
    assert!(unlisted.is_empty(), "add {} to CHEAT_SHEET_SECTIONS", unlisted[0].name);
    text + &body
}

fn cheat_sheet_entry(recipe: &Recipe, lessons: &[Scenario]) -> String {
    let markdown = recipe.markdown();
    let shows = |step: &Step| {
        step.related_recipes.contains(&recipe.name)
            || matches!(&step.kind, StepKind::Say(text) if text.ends_with(&markdown))
    };
    let mut scripts = lessons.iter().map(|lesson| &lesson.script);
    let first = scripts.find(|script| script.steps.iter().any(shows));
    let lesson = &first
        .unwrap_or_else(|| panic!("no lesson leads to {}", recipe.name))
        .name;
    format!(
        "\n### {}\n\n{markdown}\n\nRecipe `{}`, first used in [lesson {}](course/{lesson}.md).\n",
        recipe.title,
        recipe.name,
        &lesson[..2]
    )
}

fn anchor(title: &str) -> String {
    title.to_lowercase().replace(' ', "-")
}

/// The page of a lesson.
pub fn page(lesson: &Scenario) -> String {
    let script = &lesson.script;
    let minutes = lesson.minutes.map_or(String::new(), |n| format!(", {n} minutes"));
    let number = &script.name[..2];
    let mut text = format!(
        "# {number} {}\n\n{}\n\n{}{minutes}. To play this lesson, run `replab play {number}`.\n\n\
         <!-- site: You can also [play a recording of it in your browser](../../play/{}.html). -->\n",
        script.title,
        script.summary,
        position(lesson).part,
        script.name
    );
    let mut solution_steps = 0;

    for step in &script.steps {
        if let Some(chapter) = &step.chapter {
            let _ = writeln!(text, "\n## {chapter}");
        }
        if let Some(note) = &step.note {
            let _ = writeln!(text, "\n> For the teacher: {}", note.replace('\n', "\n> "));
        }

        solution_steps = if step.is_solution { solution_steps + 1 } else { 0 };
        if solution_steps == 1 {
            text += "\nOne solution:\n";
        }

        text += &step_text(script, step);
    }

    let related = script
        .steps
        .iter()
        .flat_map(|step| &step.related_recipes)
        .filter_map(|name| Recipe::shipped(name));
    let links: Vec<String> = related
        .map(|recipe| format!("[{}](../cheat-sheet.md#{})", recipe.title, anchor(&recipe.title)))
        .collect();
    if !links.is_empty() {
        let _ = writeln!(text, "\nSee also: {}.", links.join(", "));
    }
    text
}

fn step_text(script: &ScriptFile, step: &Step) -> String {
    let codes = step
        .commands()
        .iter()
        .map(|c| format!("`{c}`"))
        .collect::<Vec<_>>()
        .join(", ");
    match &step.kind {
        StepKind::Say(text) | StepKind::Observe(text) | StepKind::Task(text) => {
            format!("\n{}\n", demote_headings(text))
        }
        StepKind::Do(_) if step.is_solution && step.may_fail => format!("\n→ if needed: {codes}\n"),
        StepKind::Do(_) if step.name.starts_with("if ") => format!("\n→ {}: {codes}\n", step.name),
        StepKind::Do(_) => format!("\n→ {codes}\n"),
        StepKind::Together(_) => format!("\n→ at once: {codes}\n"),
        StepKind::Sql(LessonQuery { sql, .. }) => format!("\n→ on {}:\n\n```sql\n{}\n```\n", sql.node, sql.text),
        StepKind::Ask(question) => {
            format!(
                "\n**Question.** {}\n\n{}",
                demote_headings(&question.text),
                numbered(&question.choices)
            )
        }
        StepKind::Reveal(of) => script.question_at_step(*of).map_or(String::new(), answered),
        StepKind::Goal { conditions, .. } => {
            let goal = step
                .queries
                .iter()
                .map(|q| format!("`{}` on {} gives `{}`", q.text, q.node, q.value));
            let goal = goal
                .chain(conditions.iter().map(|c| format!("`{}`", c.text)))
                .collect::<Vec<_>>()
                .join(" and ");
            let hints = if step.hints.is_empty() {
                String::new()
            } else {
                collapsed("Hints", &numbered(&step.hints))
            };
            format!("\nThe goal is reached when {goal}.\n{hints}")
        }
        StepKind::Wait { .. } | StepKind::Expect { .. } | StepKind::Pause(_) => String::new(),
    }
}

fn numbered(items: &[String]) -> String {
    (1..).zip(items).map(|(n, item)| format!("{n}. {item}\n")).collect()
}

fn answered(question: &QuizQuestion) -> String {
    collapsed(
        "Answer",
        &format!(
            "**{}**\n\n{}\n",
            question.correct_choice(),
            demote_headings(&question.why)
        ),
    )
}

fn collapsed(title: &str, text: &str) -> String {
    format!("\n<details><summary>{title}</summary>\n\n{text}\n</details>\n")
}

/// Moves headings two levels down, below those of the chapters.
fn demote_headings(text: &str) -> String {
    let line = |line: &str| {
        if line.starts_with('#') {
            format!("##{line}")
        } else {
            line.to_owned()
        }
    };
    text.lines().map(line).collect::<Vec<_>>().join("\n")
}
