//! What `assets/hosting` has: the image, a class on one server, and seats on Kubernetes.

mod class;
mod image;
mod kubernetes;
mod page;
mod settings;
mod students;
mod teacher;
mod term;

use std::path::Path;

use crate::support::env::{Backend, TestEnv};
use crate::support::hosting::build_image;

/// The stage of the Dockerfile with the program under test; None after skipping the test.
pub fn env_and_image(stage: &str) -> Option<(TestEnv, String)> {
    let env = TestEnv::on(Backend::Docker(18))?;
    let program = Path::new(env!("CARGO_BIN_EXE_replab"));
    Some((env, build_image(stage, Some(program))))
}
