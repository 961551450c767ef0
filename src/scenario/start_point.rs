//! Where `--from` starts a lesson.

use replab_data::text::{joined, quote_input};
use replab_lesson::script::Script;

/// The step for a text's number, as in "7" or "text 7", or for a chapter, as in "chapter 2" or a part of its name.
pub fn step_to_start_at(script: &Script, wanted: &str) -> Result<usize, String> {
    let wanted = wanted.trim().to_lowercase();
    let number_after = |word: &str| wanted.strip_prefix(word)?.trim().parse::<usize>().ok();
    let step = match number_after("").or(number_after("text")) {
        Some(number) => find_text(script, number)?,
        None => find_chapter(script, &wanted, number_after("chapter"))?,
    };

    match script.jump_limit() {
        Some((limit, obstacle)) if limit < step => Err(format!(
            "a student's copy can't skip {obstacle}, so it can start at text {} at the latest",
            script.page_number_of_step(limit)
        )),
        _ => Ok(step),
    }
}

fn find_text(script: &Script, number: usize) -> Result<usize, String> {
    let total = script.text_count();
    let mut texts = (0..script.steps.len()).filter(|at| script.steps[*at].is_text());
    let found = number.checked_sub(1).and_then(|index| texts.nth(index));
    found.ok_or_else(|| format!("there is no text {number}; the lesson has {total}"))
}

fn find_chapter(script: &Script, wanted: &str, number: Option<usize>) -> Result<usize, String> {
    let chapters: Vec<(usize, &str)> = script.chapters().collect();
    let by_name = chapters.iter().find(|(_, name)| name.to_lowercase() == wanted);
    let by_number = number.and_then(|number| chapters.get(number.checked_sub(1)?));
    if let Some((step, _)) = by_name.or(by_number) {
        return Ok(*step);
    }

    let mut similar = chapters.clone();
    similar.retain(|(_, name)| name.to_lowercase().contains(wanted));
    let list = |chapters: &[(usize, &str)]| joined(chapters.iter().map(|(_, name)| format!("\"{name}\"")), ", ");
    let wanted = quote_input(wanted);
    match similar[..] {
        [(step, _)] => Ok(step),
        [] if chapters.is_empty() => Err("the lesson has no chapters, so give the number of a text".to_owned()),
        [] => Err(format!(
            "there is no chapter {wanted}; the chapters are {}",
            list(&chapters)
        )),
        _ => Err(format!("{wanted} fits several chapters: {}", list(&similar))),
    }
}
