//! Copies of a running lab from the time of each text, for going back. Seeking in the recording would take several frames.

use std::borrow::Cow;
use std::collections::BTreeMap;

use replab_data::Stamp;
use replab_lab::Lab;
use replab_lesson::script::StepId;

#[derive(Debug, Default)]
pub struct TextScreens {
    /// By the time at which their text appeared.
    labs: BTreeMap<Stamp, Lab>,
    /// The text that was copied last, and whether its screen was up to date.
    copied: Option<(Stamp, bool)>,
}

impl TextScreens {
    /// Call this after each message. It copies the lab when a text appears, and again when its screen is up to date.
    pub fn follow(&mut self, lab: &Lab) {
        let screen = lab.script().and_then(|script| script.playback.text_screen);
        if screen.is_some_and(|screen| self.copied != Some((screen.since, screen.is_up_to_date))) {
            self.copy(lab);
        }
    }

    /// Copies the lab if it still fits its text. Call this before the user moves on, to keep what they saw last.
    pub fn copy(&mut self, lab: &Lab) {
        let Some(script) = lab.script() else { return };
        let Some(screen) = script.playback.text_screen.filter(|screen| screen.is_undisturbed) else {
            return;
        };

        let is_new = self.labs.insert(screen.since, lab.clone()).is_none();
        self.copied = Some((screen.since, screen.is_up_to_date));
        if is_new {
            let latest: BTreeMap<StepId, Stamp> = script
                .playback
                .text_moments
                .iter()
                .map(|moment| (moment.step, moment.since))
                .collect();
            self.labs.retain(|since, _| latest.values().any(|kept| kept == since));
        }
    }

    /// The lab for the screen: the live one, unless the user has gone back to an earlier text.
    pub fn shown<'a>(&self, live: &'a Lab) -> Cow<'a, Lab> {
        let script = live.script();
        let moment = script.and_then(|script| script.moment_of_text(script.playback.reread?));
        match moment.and_then(|moment| self.labs.get(&moment.since)) {
            Some(earlier) => Cow::Owned(live.with_earlier_screen(earlier.clone())),
            None => Cow::Borrowed(live),
        }
    }
}
