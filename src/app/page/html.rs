//! The page's HTML. All user-written text goes through [`Markup`], which escapes it.

use replab_cluster::command::Command;
use replab_data::text::count_with_noun;
use replab_lesson::script::{QuizQuestion, Script, Step, StepKind, TranscriptEntry};
use replab_report::markup::{Markup, text_direction};
use replab_scenario::course::Language;
use replab_scenario::recipes::Recipe;
use replab_ui::class::Poll;
use replab_ui::panels::lesson::page_text::{ExecutedSql, LessonText};

use crate::app::page::capture::PausePoint;
use crate::app::page::{Host, describe_next_shipped_lesson};

pub(in crate::app) const STYLE: &str = include_str!("style.css");
const SCREEN: &str = include_str!("screen.js");
const PLAYER: &str = include_str!("player.js");
const RECORDED: &str = include_str!("recorded.js");
const LIVE: &str = include_str!("live.js");

/// A complete page with `body` below its heading.
pub(in crate::app) fn page(title: &str, summary: &str, body: Markup) -> String {
    page_in_language(&Language::default(), title, summary, body)
}

/// Like [`page`], laid out in the direction of the language.
pub(in crate::app) fn page_in_language(language: &Language, title: &str, summary: &str, body: Markup) -> String {
    let mut page = Markup::with_prologue("<!DOCTYPE html>\n");
    page.open(
        "html",
        &[
            ("lang", language),
            ("dir", &if language.is_right_to_left() { "rtl" } else { "ltr" }),
        ],
    );
    page.open("head", &[]).empty_element("meta", &[("charset", &"utf-8")]);
    page.empty_element(
        "meta",
        &[
            ("name", &"viewport"),
            ("content", &"width=device-width, initial-scale=1"),
        ],
    );

    page.text_element("title", &[], title)
        .open("style", &[])
        .raw(STYLE)
        .close()
        .close();
    page.open("body", &[])
        .open("header", &[])
        .text_element("h1", &[("dir", &text_direction(title))], title);
    page.open("p", &[("dir", &text_direction(summary))])
        .inline_markdown(summary)
        .close()
        .close();
    page.append(body);
    page.finish()
}

/// The player of a recording. `animation` is compressed.
pub(super) fn recording_player_markup(
    pause_points: &[PausePoint],
    script: Option<&Script>,
    host: &Host,
    animation: &str,
) -> Markup {
    let mut texts = Markup::default();
    for point in pause_points {
        let mut article = text(point.step, &point.words);
        if let Some(script) = script
            && !matches!(host, Host::Report)
        {
            write_transcript_of_text(&mut article, script, point.step);
            write_hints_and_solution(&mut article, script, point.step);
            write_related_recipes(&mut article, script, point.step);
        }
        texts.append(article);
    }

    texts
        .open("div", &[("id", &"end"), ("hidden", &"")])
        .text_element("p", &[("id", &"score")], "");
    match host {
        Host::Course {
            next: Some((file, title)),
        } => {
            texts
                .open("p", &[])
                .text("Next lesson: ")
                .text_element(
                    "a",
                    &[("id", &"onward"), ("href", file), ("dir", &text_direction(title))],
                    title,
                )
                .close();
        }
        Host::File => {
            if let Some(script) = script
                && let Some(sentence) = describe_next_shipped_lesson(&script.name)
            {
                texts.block_markdown(&sentence);
            }
        }
        Host::Course { next: None } | Host::Report => {}
    }

    let mut page = Markup::default();
    write_player(&mut page, texts);
    page.text_element("script", &[("type", &"text/plain"), ("id", &"film")], animation);
    write_script_element(&mut page, RECORDED);
    page
}

/// The viewer's page, which receives frames and texts from the running lab.
pub(in crate::app) fn live() -> String {
    let mut body = Markup::default();
    body.open("nav", &[])
        .text_element("span", &[("id", &"state"), ("role", &"status")], "Connecting");
    body.text_element("button", &[("id", &"now"), ("hidden", &"")], "Back to now (t)");
    body.text_element("button", &[("id", &"stuck"), ("aria-pressed", &false)], "I'm stuck")
        .close();
    write_player(&mut body, Markup::default());
    write_script_element(&mut body, LIVE);
    page("replab", "", body)
}

/// Writes the player's script, followed by `startup_script`. It is wrapped in CDATA, so that a report with a player is
/// still valid XML.
fn write_script_element(page: &mut Markup, startup_script: &'static str) {
    page.open("script", &[])
        .raw("//<![CDATA[\n")
        .raw(SCREEN)
        .raw(PLAYER)
        .raw(startup_script)
        .raw("//]]>")
        .close();
}

/// The picture, the texts, the time bar, and the buttons that stay at the bottom of the window.
fn write_player(page: &mut Markup, texts: Markup) {
    page.open("main", &[]).open("section", &[("id", &"picture")]);
    page.text_element(
        "div",
        &[("id", &"screen"), ("role", &"group"), ("aria-label", &"Lab screen")],
        "",
    );
    page.text_element("p", &[("id", &"act")], "").close();
    page.open(
        "section",
        &[("id", &"texts"), ("aria-label", &"Lesson"), ("aria-live", &"polite")],
    )
    .append(texts)
    .close();
    write_time_controls(page);
    page.open("section", &[("id", &"steps"), ("aria-label", &"Texts")]);
    page.text_element(
        "button",
        &[("id", &"back"), ("title", &"Previous text (Backspace)")],
        "◀ Back",
    );
    page.text_element("button", &[("id", &"on"), ("title", &"Space bar")], "Continue");
    page.text_element("button", &[("id", &"next"), ("title", &"Next text (n)")], "Next ▶")
        .close()
        .close();
}

fn write_time_controls(page: &mut Markup) {
    page.open("section", &[("id", &"player"), ("aria-label", &"Playback")]);
    page.open("div", &[("id", &"line")]);
    page.empty_element(
        "input",
        &[
            ("type", &"range"),
            ("id", &"bar"),
            ("min", &0),
            ("value", &0),
            ("aria-label", &"Time"),
        ],
    );
    page.text_element("div", &[("id", &"marks")], "").close();
    page.open("div", &[("id", &"controls")]);

    for (id, key, label, text) in [
        ("play", "Space", "Play", "▶ Play"),
        ("slower", "<", "Slower", "Slower"),
        ("faster", ">", "Faster", "Faster"),
    ] {
        page.text_element(
            "button",
            &[
                ("id", &id),
                ("aria-label", &label),
                ("title", &format!("{label}: key {key}")),
            ],
            text,
        );
    }

    page.text_element("span", &[("id", &"clock")], "").close();
    page.close();
}

/// The text of a step. Only the reveal marks the correct choice, because viewers receive the question earlier.
pub(in crate::app) fn text(step: usize, words: &LessonText) -> Markup {
    let mut page = Markup::default();
    page.open(
        "article",
        &[
            ("data-step", &step),
            ("data-kind", &words.kind),
            ("dir", &text_direction(&words.text)),
        ],
    );

    if let Some((question, right)) = words.answers {
        page.text_element(
            "p",
            &[("class", &"verdict"), ("data-of", &question), ("data-right", &right)],
            "",
        );
    }

    page.block_markdown(&words.text);
    if let Some(question) = &words.question {
        write_quiz_choices(&mut page, question);
    }

    page.open("ul", &[("class", &"figures"), ("aria-live", &"off")]);
    for (index, metric) in words.metrics.iter().enumerate() {
        let class = if words.losses.contains(&index) { "loss" } else { "" };
        page.text_element("li", &[("class", &class)], metric);
    }

    page.close();
    for executed in &words.sql {
        write_executed_sql(&mut page, executed);
    }
    page
}

/// The result of a vote. It gives the answer away.
pub(in crate::app) fn write_poll(page: &mut Markup, poll: &Poll) {
    let total = poll.total();
    page.open("table", &[("class", &"votes")]).open("tr", &[]);
    page.text_element(
        "th",
        &[("colspan", &3), ("dir", &"ltr")],
        &count_with_noun(total as u64, "vote"),
    )
    .close();

    for (text, votes, is_right) in poll.choices() {
        page.open("tr", &[])
            .open("td", &[])
            .inline_markdown(text)
            .text(if is_right { " ✔" } else { "" })
            .close();
        page.open("td", &[])
            .text_element("meter", &[("value", &votes), ("max", &total)], "")
            .close();
        page.text_element("td", &[("class", &"end")], &votes.to_string())
            .close();
    }
    page.close();
}

/// The shell commands that belong to a text of a recording.
fn write_transcript_of_text(page: &mut Markup, script: &Script, text_step: usize) {
    let entries: Vec<TranscriptEntry> = script.transcript_of_text(text_step).cloned().collect();
    let is_before_text = entries
        .first()
        .is_some_and(|first| script.step_index(first.step) < Some(text_step));
    write_transcript(page, &entries, is_before_text);
}

/// Shell commands below a text, each with its output.
pub(in crate::app) fn write_transcript(page: &mut Markup, entries: &[TranscriptEntry], is_before_text: bool) {
    if entries.is_empty() {
        return;
    }
    let caption = if is_before_text {
        "Before this, in the shell"
    } else {
        "In the shell"
    };
    page.open("figure", &[("class", &"transcript")])
        .text_element("figcaption", &[], caption);

    for entry in entries {
        page.open("pre", &[])
            .text_element("kbd", &[], &format!("{}$ {}", entry.node, entry.script))
            .close();
        if !entry.output.is_empty() {
            page.open("pre", &[]).text_element("samp", &[], &entry.output).close();
        }
    }
    page.close();
}

fn write_related_recipes(page: &mut Markup, script: &Script, text_step: usize) {
    let Some(step) = script.steps.get(text_step) else {
        return;
    };

    for recipe in step.related_recipes.iter().filter_map(|name| Recipe::shipped(name)) {
        page.open("details", &[])
            .text_element("summary", &[], &recipe.title)
            .block_markdown(&recipe.markdown())
            .close();
    }
}

/// Writes the hints and the solution of a task. Each stays folded until the reader asks for it.
fn write_hints_and_solution(page: &mut Markup, script: &Script, task_step: usize) {
    if script
        .steps
        .get(task_step)
        .is_none_or(|step| !matches!(step.kind, StepKind::Task(_)))
    {
        return;
    }

    let (hints, solution) = script.hints_and_solution(task_step);
    for (number, hint) in (1..).zip(hints) {
        page.open("details", &[])
            .text_element("summary", &[], &format!("Hint {number}"))
            .block_markdown(hint)
            .close();
    }

    let commands: Vec<String> = solution
        .iter()
        .flat_map(Step::commands)
        .map(Command::as_typed)
        .collect();

    if !commands.is_empty() {
        page.open("details", &[("class", &"solution")])
            .text_element("summary", &[], "A solution");
        page.text_element("pre", &[], &commands.join("\n")).close();
    }
}

fn write_quiz_choices(page: &mut Markup, question: &QuizQuestion) {
    page.open("ol", &[("class", &"choices")]);
    for choice in &question.choices {
        page.open("li", &[])
            .open("button", &[])
            .inline_markdown(choice)
            .close()
            .close();
    }
    page.close();
}

fn write_executed_sql(page: &mut Markup, executed: &ExecutedSql) {
    page.open("div", &[("class", &"sql")])
        .text_element("pre", &[], &executed.statement)
        .open("dl", &[]);
    for (node, answer, is_error) in &executed.answers {
        page.text_element("dt", &[], node);
        page.text_element("dd", &[("class", &if *is_error { "error" } else { "rows" })], answer);
    }
    page.close().close();
}
