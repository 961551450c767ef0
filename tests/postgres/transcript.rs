//! What a lesson shows of the programs that it runs.

use replab_data::work::writer::WriterPlan;
use replab_lab::LabModel;
use replab_scenario::{Consent, Edition};

use crate::support::built_in::script;
use crate::support::harness::Harness;
use crate::support::models::interactive;

const LESSON: &str = r#"
title = "T"
summary = "S"
[[step]]
do = "shell p psql -c 'SELECT 1 / nosuch'"
refused = "nosuch"
[[step]]
say = "Done"
"#;

everywhere! { WriterPlan::default();
    a_failed_program_keeps_its_own_lines;
}

async fn a_failed_program_keeps_its_own_lines(mut harness: Harness) {
    let lesson = replab_scenario::parse_with("test", LESSON, Edition::default(), Consent::Given);
    harness.listen();
    harness
        .session
        .lab
        .set_lesson(Some(interactive(lesson.unwrap().script)));
    harness
        .until_true("the text", |model: LabModel| script(model).playback.at == 1)
        .await;

    let output = &script(harness.model()).playback.transcript[0].output;
    assert!(
        output.lines().any(|line| line == "LINE 1: SELECT 1 / nosuch"),
        "{output}"
    );
    harness.close().await;
}
