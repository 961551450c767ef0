//! Hand-ins without `--hand-in`: with two environment variables, every lesson of the course that a student plays leaves
//! one. A seat of a hosted class has these variables.

use std::env;
use std::path::PathBuf;

use color_eyre::eyre::{Result, bail};
use replab_scenario::course::Course;

use super::hand_in_file::HandInFile;
use super::{finish_hand_in, start_hand_in};
use crate::app::lab_spec::LabSpec;
use crate::app::recorder::EXTENSION;
use crate::cli::{UsageError, parse_student_name};

const FOLDER_VARIABLE: &str = "REPLAB_HAND_INS";
const STUDENT_VARIABLE: &str = "REPLAB_STUDENT";

/// Where hand-ins are written, and under which name.
pub(in crate::app) struct AutomaticHandIns {
    pub folder: PathBuf,
    pub student: String,
}

/// The hand-in of a running lesson.
pub(in crate::app) struct OpenHandIn {
    file: HandInFile,
    student: String,
}

impl AutomaticHandIns {
    /// None unless the environment names a folder. It is an error if it names no student too.
    pub(crate) fn from_environment() -> Result<Option<Self>> {
        let Some(folder) = env::var_os(FOLDER_VARIABLE).filter(|folder| !folder.is_empty()) else {
            return Ok(None);
        };

        let student = match parse_student_name(&env::var(STUDENT_VARIABLE).unwrap_or_default()) {
            Ok(student) => student,
            Err(why) => bail!(UsageError(format!(
                "{FOLDER_VARIABLE} is set, so {STUDENT_VARIABLE} must contain the student's name: {why}"
            ))),
        };
        Ok(Some(Self {
            folder: folder.into(),
            student,
        }))
    }

    /// Has the lab record its lesson into a new file. None unless it has a lesson of this course: any other would add
    /// a column to everybody's grades.
    pub(crate) fn start(self, spec: &mut LabSpec, course: &Course) -> Result<Option<OpenHandIn>> {
        let script = spec.script.as_ref();
        let Some(script) = script.filter(|script| course.lesson_of(&script.name).is_some()) else {
            return Ok(None);
        };

        let lesson = script.name.clone();
        let started = jiff::Timestamp::now().strftime("%Y%m%dT%H%M%S%.3fZ");
        let file_name = format!("{}-{started}.{EXTENSION}", script.file_stem());
        let file = start_hand_in(spec, &lesson, &self.student, &self.folder.join(file_name))?;
        Ok(Some(OpenHandIn {
            file,
            student: self.student,
        }))
    }
}

impl OpenHandIn {
    /// Removes the file if the lesson never started. An error means that the work won't count in full.
    pub(crate) fn finish(self) -> Result<()> {
        finish_hand_in(&self.file, &self.student)?;
        Ok(())
    }
}
