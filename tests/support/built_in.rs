//! Built-in lessons, for tests that play them in a `Harness`.

use replab_data::nodes::topology::Topology;
use replab_data::work::writer::WriterPlan;
use replab_lab::LabModel;
use replab_lesson::script::{Script, ScriptFile};
use replab_scenario::Edition;

/// The names of a drill's variants. Another lesson has one, with an empty name.
pub fn variants_of(lesson: &str) -> Vec<String> {
    let drill = replab_scenario::load(lesson).unwrap().script.drill;
    drill.map_or(vec![String::new()], |drill| drill.variants)
}

pub fn script_of(lesson: &str, variant: &str) -> ScriptFile {
    let index = variants_of(lesson).iter().position(|name| name == variant);
    let edition = Edition {
        seed: index.expect("the lesson has this variant") as u64 + 1,
        ..Edition::default()
    };
    replab_scenario::load_for_edition(lesson, edition).unwrap().script
}

pub fn shape_of(lesson: &str) -> (Topology, WriterPlan) {
    let scenario = replab_scenario::load(lesson).unwrap();
    (scenario.topology, scenario.writer)
}

/// The lesson that is playing.
pub fn script(model: LabModel<'_>) -> &Script {
    model.script().unwrap()
}
