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
    page.open("html", &[("lang", &"en")]).open("head", &[]).empty("meta", &[("charset", &"utf-8")]);
    page.empty("meta", &[("name", &"viewport"), ("content", &"width=device-width, initial-scale=1")]);
    page.leaf("title", &[], title).open("style", &[]).raw(STYLE).close().close();
    page.open("body", &[]).open("header", &[]).leaf("h1", &[], title).open("p", &[]).prose(summary).close().close();
    page.append(body);
    page.finish()
}

/// The player of a recording. `animation` is compressed.
pub(super) fn recorded(stops: &[PausePoint], animation: &str) -> Markup {
    let mut page = Markup::default();
    player_and_text(&mut page, stops);
    page.leaf("script", &[("type", &"text/plain"), ("id", &"film")], animation);
    script(&mut page, RECORDED);
    page
}

/// The viewer's page, which receives frames and texts from the running lab.
pub(in crate::app) fn live() -> String {
    let mut body = Markup::default();
    body.open("nav", &[]).leaf("span", &[("id", &"state"), ("role", &"status")], "Connecting");
    body.leaf("button", &[("id", &"now"), ("hidden", &"")], "Back to now (t)");
    body.leaf("button", &[("id", &"stuck"), ("aria-pressed", &false)], "I'm stuck").close();
    player_and_text(&mut body, &[]);
    script(&mut body, LIVE);
    page("replab", "", body)
}

/// Wraps the script in CDATA, so that a report with a player is still valid XML.
fn script(page: &mut Markup, start: &'static str) {
    page.open("script", &[]).raw("//<![CDATA[\n").raw(SCREEN).raw(PLAYER).raw(start).raw("//]]>").close();
}

fn player_and_text(page: &mut Markup, stops: &[PausePoint]) {
    page.open("main", &[]);
    player(page);
    page.open("section", &[("id", &"words"), ("aria-label", &"Lesson")]);
    page.open("div", &[("id", &"texts"), ("aria-live", &"polite")]);
    for stop in stops {
        page.append(text(stop.step, &stop.words));
    }
    page.leaf("p", &[("id", &"end"), ("hidden", &"")], "").close();
    page.leaf("button", &[("id", &"on"), ("hidden", &"")], "Continue").close().close();
}

fn player(page: &mut Markup) {
    page.open("section", &[("id", &"player"), ("aria-label", &"Playback")]);
    page.leaf("div", &[("id", &"screen"), ("role", &"group"), ("aria-label", &"Lab screen")], "");
    page.open("div", &[("id", &"line")]);
    page.empty("input", &[("type", &"range"), ("id", &"bar"), ("min", &0), ("value", &0), ("aria-label", &"Time")]);
    page.leaf("div", &[("id", &"marks")], "").close();
    page.open("div", &[("id", &"controls")]);
    for (id, key, label, text) in [
        ("play", "Space", "Play", "▶ Play"),
        ("back", "[", "Previous action", "Back"),
        ("next", "]", "Next action", "Next"),
        ("slower", "<", "Slower", "Slower"),
        ("faster", ">", "Faster", "Faster"),
    ] {
        page.leaf("button", &[("id", &id), ("aria-label", &label), ("title", &format!("{label}: key {key}"))], text);
    }
    page.leaf("span", &[("id", &"clock")], "").leaf("span", &[("id", &"act")], "").close();
    page.close();
}

/// The text of a step. Only the reveal marks the correct choice, because viewers receive the question earlier.
pub(in crate::app) fn text(step: usize, words: &LessonText) -> Markup {
    let mut page = Markup::default();
    page.open("article", &[("data-step", &step), ("data-kind", &words.kind)]);
    if let Some((question, right)) = words.answers {
        page.leaf("p", &[("class", &"verdict"), ("data-of", &question), ("data-right", &right)], "");
    }
    page.article(&words.text);
    if let Some(question) = &words.question {
        choices(&mut page, question);
    }
    page.open("ul", &[("class", &"figures"), ("aria-live", &"off")]);
    for metric in &words.metrics {
        page.leaf("li", &[], metric);
    }
    page.close();
    for one in &words.sql {
        sql(&mut page, one);
    }
    page
}

fn choices(page: &mut Markup, question: &QuizQuestion) {
    page.open("ol", &[("class", &"choices")]);
    for choice in &question.choices {
        page.open("li", &[]).open("button", &[]).prose(choice).close().close();
    }
    page.close();
}

fn sql(page: &mut Markup, ran: &ExecutedSql) {
    page.open("div", &[("class", &"sql")]).leaf("pre", &[], &ran.statement).open("dl", &[]);
    for (node, answer, is_error) in &ran.answers {
        page.leaf("dt", &[], node);
        page.leaf("dd", &[("class", &if *is_error { "error" } else { "rows" })], answer);
    }
    page.close().close();
}
