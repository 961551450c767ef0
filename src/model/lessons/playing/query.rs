//! A step that runs SQL: once, or again and again until it gives the expected result.

use crate::model::commands::Origin;
use crate::model::lab::groups::Lab;
use crate::model::lab::messages::Effect;
use crate::model::lessons::playing::{
    acts, all_done, done_badly, done_well, end, finish, first_error, last_lines, runs_sql, set, since, under_way,
};
use crate::model::lessons::script::{Progress, Query, in_a_line};

/// The time between two attempts.
const AGAIN_MS: u64 = 250;

/// Runs the query, or goes on waiting for it; false if the lesson has to wait.
pub fn run(model: &mut Lab, query: &Query, progress: Progress, effects: &mut Vec<Effect>) -> bool {
    let begun = since(&progress, model.shared.now);
    let waited = model.shared.now.ms_since(begun);
    let (tries, ops) = progress.under_way();
    let Some(ids) = ops else {
        if waited < tries as u64 * AGAIN_MS {
            return false;
        }
        if tries == 0 {
            acts(model);
        }
        return match crate::model::lab::routing::request(model, query.sql.clone().into(), Origin::Script) {
            Ok((ids, work)) if query.background => {
                runs_sql(model, Some(&query.sql), &ids);
                effects.extend(work);
                all_done(model)
            }
            Ok((ids, work)) => {
                runs_sql(model, Some(&query.sql), &ids);
                effects.extend(work);
                set(model, Progress::Doing { index: tries, ops: Some(ids), since: begun });
                true
            }
            Err(why) => done_badly(model, &format!("{}: {why}", query.sql)),
        };
    };
    let late = query.within_ms.is_none_or(|ms| waited >= ms);
    if under_way(&model.shared, &ids) {
        // A statement without a limit of its own has the console's.
        if query.within_ms.is_none() || !late {
            return false;
        }
        let said = last_logged(model, query);
        // An earlier attempt had an answer: what was wrong with that is reported. Only this last one is late.
        if let Some(why) = model.shared.script.as_ref().and_then(|s| s.amiss.clone()) {
            return finish(model, false, format!("{why} after {waited} ms{said}"));
        }
        finish(model, false, format!("{}: no answer after {waited} ms{said}", query.sql));
        return end(model);
    }
    if let Some(why) = first_error(&model.shared, &ids) {
        return done_badly(model, &format!("{}: {why}", query.sql));
    }
    let Some(got) = ids.iter().find_map(|id| model.shared.answers.get(id).cloned()) else {
        return finish(model, false, format!("{}: no answer", query.sql));
    };
    match query.wanted.amiss(&got) {
        None => done_well(model, in_a_line(&got)),
        Some(why) if !late => {
            let may_go_on = got.error.is_none() || query.wanted.error.is_some();
            model.shared.script.iter_mut().for_each(|s| s.amiss = may_go_on.then(|| why.clone()));
            set(model, Progress::Doing { index: tries + 1, ops: None, since: begun });
            true
        }
        Some(why) => {
            let said = if query.within_ms.is_some() { last_logged(model, query) } else { String::new() };
            let is_shown = crate::model::lessons::playing::task::is_shown(&model.shared);
            finish(model, false, format!("{why} after {waited} ms{said}"));
            // Without a reader a wrong result doesn't stop the lesson. An error that nobody expected does: it has changed the lesson's course.
            let only_amiss = got.error.is_none() || query.wanted.error.is_some();
            is_shown || (only_amiss && model.shared.script.as_ref().is_some_and(|s| !s.by_hand)) || end(model)
        }
    }
}

fn last_logged(model: &Lab, query: &Query) -> String {
    last_lines(model, Some(&query.sql.node))
}
