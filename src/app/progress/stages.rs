//! What the learner's progress means for a stage of the core path.

use replab_lesson::script::{Drill, ScriptFile};
use replab_scenario::course::{Course, Stage};
use replab_ui::saved_progress::StageStatus;

use super::CourseProgress;

impl CourseProgress {
    /// What to say at the end of this lesson. None in the middle of a stage, unless the lesson has just completed it.
    pub(super) fn stage_status(&self, script: &ScriptFile, course: &Course) -> Option<StageStatus> {
        let stage = course.stage_of(&script.name)?;
        let lesson = course.lesson_of(&script.name)?;
        let is_last = course.lessons_in(stage).last() == Some(lesson);
        let is_first_time = self.of(lesson).is_some_and(|completion| completion.times == 1);
        let unplayed = course.lessons_in(stage).filter(|other| self.of(other).is_none());
        let unplayed: Vec<u32> = unplayed.map(|other| other.number).collect();

        if unplayed.is_empty() {
            (is_last || is_first_time).then(|| StageStatus::Complete(stage.title.clone()))
        } else {
            is_last.then_some(StageStatus::Unplayed(unplayed))
        }
    }

    /// The stage from which the learner arrives at this lesson: they have just worked on another of its lessons, or have
    /// finished some of them but not this one.
    pub(super) fn stage_of_arrival<'a>(&self, script: &ScriptFile, course: &'a Course) -> Option<&'a Stage> {
        let stage = course.stage_of(&script.name)?;
        let lesson = course.lesson_of(&script.name)?;
        let is_new = self.of(lesson).is_none();
        let latest = self.latest.as_ref().map(|latest| &latest.name);
        let mut others = course.lessons_in(stage).filter(|other| *other != lesson);
        let has_arrived = others.any(|other| Some(&other.name) == latest || (is_new && self.of(other).is_some()));
        has_arrived.then_some(stage)
    }

    /// The seeds from which a drill draws: those with a cause that the learner's stage has taught, or else all. Causes
    /// that the learner hasn't met come first.
    pub(crate) fn seeds_to_draw(&self, script: &ScriptFile, course: &Course) -> Vec<u64> {
        let count = script.drill.as_ref().map_or(0, |drill| drill.variants.len());
        let seeds = match self.stage_of_arrival(script, course) {
            Some(stage) if !stage.seeds.is_empty() => stage.seeds.clone(),
            _ => (1..=count as u64).collect(),
        };

        let new_seeds = self.seeds_of_new_variants(script);
        let is_new = |seed: &u64| new_seeds.contains(&(Drill::index_for_seed(*seed, count) as u64 + 1));
        let unmet: Vec<u64> = seeds.iter().copied().filter(is_new).collect();
        if unmet.is_empty() { seeds } else { unmet }
    }
}

#[cfg(test)]
mod tests {
    use replab_scenario::course::BUILT_IN;

    use super::super::{LatestLesson, LessonCompletion};
    use super::*;

    const FIRST_STAGE: [&str; 13] = [
        "01", "06", "08", "07", "09", "11", "03", "02", "28", "31", "32", "51", "73",
    ];

    fn progress(played: &[&str], latest: Option<&str>) -> CourseProgress {
        let name = |number: &str| BUILT_IN.find(number).unwrap().name.clone();
        let once = LessonCompletion {
            times: 1,
            ..LessonCompletion::default()
        };
        CourseProgress {
            lessons: played.iter().map(|number| (name(number), once.clone())).collect(),
            latest: latest.map(|number| LatestLesson {
                name: name(number),
                is_over: true,
            }),
            ..CourseProgress::default()
        }
    }

    fn script(number: &str) -> ScriptFile {
        replab_scenario::load(number).unwrap().script
    }

    #[test]
    fn a_stage_is_complete_only_when_its_lessons_are() {
        let status = |played: &[&str], last| progress(played, None).stage_status(&script(last), &BUILT_IN);
        let complete = Some(StageStatus::Complete(BUILT_IN.stages[0].title.clone()));
        let without_02: Vec<&str> = FIRST_STAGE.into_iter().filter(|number| *number != "02").collect();

        assert_eq!(status(&without_02, "73"), Some(StageStatus::Unplayed(vec![2])));
        assert_eq!(status(&without_02, "51"), None);
        assert_eq!(status(&FIRST_STAGE, "73"), complete);
        assert_eq!(status(&FIRST_STAGE, "02"), complete);
        assert_eq!(status(&FIRST_STAGE, "05"), None);
    }

    #[test]
    fn a_learner_from_the_stage_gets_a_cause_that_it_has_taught() {
        let drill = script("73");
        let taught = [2, 3, 4];
        let all = [1, 2, 3, 4, 5, 6];
        let cases: [(&[&str], Option<&str>, &[u64]); 6] = [
            (&[], None, &all),
            (&["20"], Some("20"), &all),
            (&[], Some("51"), &taught),
            (&["01", "05"], Some("05"), &taught),
            (&["51", "73"], Some("51"), &taught),
            (&["51", "73"], Some("73"), &all),
        ];
        for (played, latest, seeds) in cases {
            let drawn = progress(played, latest).seeds_to_draw(&drill, &BUILT_IN);
            assert_eq!(drawn, seeds, "{played:?}, {latest:?}");
        }

        let mut again = progress(&["51", "73"], Some("51"));
        let variants = &drill.drill.as_ref().unwrap().variants;
        for (met, seeds) in [(3, &[4][..]), (4, &taught)] {
            let met = variants[..met].iter().cloned().collect();
            again.variants_met.insert(drill.name.clone(), met);
            assert_eq!(again.seeds_to_draw(&drill, &BUILT_IN), seeds);
        }
    }
}
