//! The page's HTML. All user-written text goes through [`Markup`], which escapes it.

use crate::app::page::PausePoint;
use crate::model::lessons::script::QuizQuestion;
use crate::report::markup::Markup;
use crate::ui::lesson::words::{ExecutedSql, LessonText};

pub(in crate::app) const STYLE: &str = include_str!("style.css");
const SCREEN: &str = include_str!("screen.js");
const PLAYER: &str = include_str!("player.js");
const RECORDED: &str = include_str!("recorded.js");
const LIVE: &str = include_str!("live.js");

/// A complete page with `body` below its heading.
pub(in crate::app) fn page(title: &str, summary: &str, body: Markup) -> String {
    let mut page = Markup::with_prologue("<!DOCTYPE html>\n");
    page.open("html", &[("lang", &"en")]).open("head", &[]).empty_element("meta", &[("charset", &"utf-8")]);
    page.empty_element("meta", &[("name", &"viewport"), ("content", &"width=device-width, initial-scale=1")]);
    page.text_element("title", &[], title).open("style", &[]).raw(STYLE).close().close();
    page.open("body", &[])
        .open("header", &[])
        .text_element("h1", &[], title)
        .open("p", &[])
        .inline_markdown(summary)
        .close()
        .close();
    page.append(body);
    page.finish()
}

/// The player of a recording. `animation` is compressed.
pub(super) fn recording_player_markup(stops: &[PausePoint], animation: &str) -> Markup {
    let mut page = Markup::default();
    write_player_and_lesson_text(&mut page, stops);
    page.text_element("script", &[("type", &"text/plain"), ("id", &"film")], animation);
    write_script_element(&mut page, RECORDED);
    page
}

/// The viewer's page, which receives frames and texts from the running lab.
pub(in crate::app) fn live() -> String {
    let mut body = Markup::default();
    body.open("nav", &[]).text_element("span", &[("id", &"state"), ("role", &"status")], "Connecting");
    body.text_element("button", &[("id", &"now"), ("hidden", &"")], "Back to now (t)");
    body.text_element("button", &[("id", &"stuck"), ("aria-pressed", &false)], "I'm stuck").close();
    write_player_and_lesson_text(&mut body, &[]);
    write_script_element(&mut body, LIVE);
    page("replab", "", body)
}

/// Wraps the script in CDATA, so that a report with a player is still valid XML.
fn write_script_element(page: &mut Markup, start: &'static str) {
    page.open("script", &[]).raw("//<![CDATA[\n").raw(SCREEN).raw(PLAYER).raw(start).raw("//]]>").close();
}

fn write_player_and_lesson_text(page: &mut Markup, stops: &[PausePoint]) {
    page.open("main", &[]);
    write_player(page);
    page.open("section", &[("id", &"words"), ("aria-label", &"Lesson")]);
    page.open("div", &[("id", &"texts"), ("aria-live", &"polite")]);
    for stop in stops {
        page.append(text(stop.step, &stop.words));
    }
    page.text_element("p", &[("id", &"end"), ("hidden", &"")], "").close();
    page.text_element("button", &[("id", &"on"), ("hidden", &"")], "Continue").close().close();
}

fn write_player(page: &mut Markup) {
    page.open("section", &[("id", &"player"), ("aria-label", &"Playback")]);
    page.text_element("div", &[("id", &"screen"), ("role", &"group"), ("aria-label", &"Lab screen")], "");
    page.open("div", &[("id", &"line")]);
    page.empty_element(
        "input",
        &[("type", &"range"), ("id", &"bar"), ("min", &0), ("value", &0), ("aria-label", &"Time")],
    );
    page.text_element("div", &[("id", &"marks")], "").close();
    page.open("div", &[("id", &"controls")]);
    for (id, key, label, text) in [
        ("play", "Space", "Play", "▶ Play"),
        ("back", "[", "Previous action", "Back"),
        ("next", "]", "Next action", "Next"),
        ("slower", "<", "Slower", "Slower"),
        ("faster", ">", "Faster", "Faster"),
    ] {
        page.text_element(
            "button",
            &[("id", &id), ("aria-label", &label), ("title", &format!("{label}: key {key}"))],
            text,
        );
    }
    page.text_element("span", &[("id", &"clock")], "").text_element("span", &[("id", &"act")], "").close();
    page.close();
}

/// The text of a step. Only the reveal marks the correct choice, because viewers receive the question earlier.
pub(in crate::app) fn text(step: usize, words: &LessonText) -> Markup {
    let mut page = Markup::default();
    page.open("article", &[("data-step", &step), ("data-kind", &words.kind)]);
    if let Some((question, right)) = words.answers {
        page.text_element("p", &[("class", &"verdict"), ("data-of", &question), ("data-right", &right)], "");
    }
    page.block_markdown(&words.text);
    if let Some(question) = &words.question {
        write_quiz_choices(&mut page, question);
    }
    page.open("ul", &[("class", &"figures"), ("aria-live", &"off")]);
    for metric in &words.metrics {
        page.text_element("li", &[], metric);
    }
    page.close();
    for one in &words.sql {
        write_executed_sql(&mut page, one);
    }
    page
}

fn write_quiz_choices(page: &mut Markup, question: &QuizQuestion) {
    page.open("ol", &[("class", &"choices")]);
    for choice in &question.choices {
        page.open("li", &[]).open("button", &[]).inline_markdown(choice).close().close();
    }
    page.close();
}

fn write_executed_sql(page: &mut Markup, ran: &ExecutedSql) {
    page.open("div", &[("class", &"sql")]).text_element("pre", &[], &ran.statement).open("dl", &[]);
    for (node, answer, is_error) in &ran.answers {
        page.text_element("dt", &[], node);
        page.text_element("dd", &[("class", &if *is_error { "error" } else { "rows" })], answer);
    }
    page.close().close();
}
