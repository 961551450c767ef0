//! Shows a student's points on the start screen, where lessons are handed in automatically.

use color_eyre::eyre::Result;
use replab_data::Stamp;
use replab_data::text::count_with_noun;
use replab_report::learner::LearnerReport;
use replab_scenario::Scenario;
use replab_scenario::course::Course;
use replab_ui::start_menu::MenuEntry;

use crate::app::homework::AutomaticHandIns;
use crate::app::homework::grade::own_points;

/// Adds the points to the entries, which are in the course's order. Returns a sentence with the total.
pub(super) fn add_points(
    entries: &mut [MenuEntry],
    hand_ins: &AutomaticHandIns,
    course: &Course,
    scenarios: &[Scenario],
) -> Result<String> {
    let own = own_points(&hand_ins.folder, &hand_ins.student, course, scenarios)?;
    let mut total = 0;
    let mut max_total = 0;
    for ((entry, lesson), scenario) in entries.iter_mut().zip(&course.lessons).zip(scenarios) {
        let score = own.get(&lesson.name);
        let max_points = LearnerReport::from_script(&scenario.script.clone().into(), Stamp(0)).max_points;
        // The student may have played an edition with more points than today's.
        let max_points = max_points.max(score.map_or(0, |score| score.max_points));
        if course.is_assigned(lesson) {
            total += score.map_or(0, |score| score.points_on_time);
            max_total += max_points;
        }

        let Some(score) = score else { continue };
        entry.points = Some((score.points_on_time, max_points));
        if score.points > score.points_on_time {
            let late = count_with_noun((score.points - score.points_on_time).into(), "point");
            entry.summary += &format!(" You earned {late} after the due date.");
        }
    }

    // Without a course, the teacher's maximum depends on what the class has played.
    Ok(match course.dir {
        Some(_) => format!("You have {total} of {}.", count_with_noun(max_total.into(), "point")),
        None => format!("You have {}.", count_with_noun(total.into(), "point")),
    })
}
