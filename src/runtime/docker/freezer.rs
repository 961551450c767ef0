//! Tests on a running container whether the engine can freeze containers. Some can't: rootless ones with cgroup v1, and some sandboxes.

use std::time::Duration;

use bollard::Docker;

use super::confine;
use super::connection::{self, Engine};
use super::container::Container;
use super::failure::{self, Cause as _};
use super::image::Image;
use super::text::escape_control_chars;
use crate::runtime::{Result, owner};

const OPERATION: &str = "try to freeze a container";
/// What this is called among the checks of `replab doctor`.
pub const CHECK: &str = "freeze";
/// How long the test container runs, in seconds.
const SLEEP_SECONDS: &str = "30";
const TIMEOUT: Duration = Duration::from_secs(20);

/// Whether an engine can freeze containers. Stored with its template, so that not every lab has to try.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Freezer {
    Works,
    Refuses(String),
    /// A container was not frozen, but the reason may have been temporary.
    Unknown,
}

/// Says that containers can't be frozen here, and why.
pub fn cannot_freeze_message(why: &str) -> String {
    format!("this engine can't freeze containers: {why}")
}

const UNKNOWN: &str = "?";

impl Freezer {
    /// The result to store: success, or a refusal that is final.
    pub(super) async fn from_probe_result(docker: &Docker, refusal: Option<String>) -> Self {
        match refusal {
            None => Self::Works,
            Some(why) if connection::can_never_pause_containers(docker).await => Self::Refuses(why),
            Some(_) => Self::Unknown,
        }
    }

    /// The text of the label, without characters that a Dockerfile would interpret.
    pub(super) fn to_image_label(&self) -> String {
        match self {
            Self::Works => String::new(),
            Self::Refuses(why) => why.replace(['"', '\\', '$', '\n'], " "),
            Self::Unknown => UNKNOWN.to_owned(),
        }
    }

    /// Parses the label; None is a missing or blank one.
    pub(super) fn from_image_label(label: Option<&str>) -> Self {
        match label {
            None => Self::Works,
            Some(UNKNOWN) => Self::Unknown,
            Some(why) => Self::Refuses(why.to_owned()),
        }
    }
}

/// Why containers of this image can't be frozen, if so. Tests this on a temporary container.
pub async fn probe_freeze_refusal(engine: &Engine, image: &Image) -> Result<Option<String>> {
    let body = confine::offline_container_body(
        &image.id,
        &image.volumes,
        &["sleep", SLEEP_SECONDS],
        &owner::this_process_as_owner(owner::new_lab_id()),
    );
    let container = Container::create(&engine.docker, body, OPERATION).await?;
    let tried = tokio::time::timeout(TIMEOUT, async {
        container.start().await?;
        freeze_refusal_reason(&engine.docker, &container.id).await
    });
    let tried = tried
        .await
        .unwrap_or_else(|_| Err(failure::timeout_error(OPERATION, TIMEOUT)));
    container.remove().await?;
    tried
}

/// Why this running container can't be frozen, if so. One that has ended meanwhile proves nothing, and counts as one that can.
pub(super) async fn freeze_refusal_reason(docker: &Docker, container_id: &str) -> Result<Option<String>> {
    let container = Container::new(docker, container_id, OPERATION);
    let asked = docker.pause_container(container_id).await;
    let state = container.state().await?;
    match asked {
        Ok(()) if state.paused == Some(true) => container.set_frozen(false).await.map(|()| None),
        Err(err) if !failure::is_refusal(&err) => Err(err.to_runtime_error(OPERATION)),
        _ if state.running != Some(true) => Ok(None),
        Ok(()) => Ok(Some("it says that a container is frozen, and it is not".to_owned())),
        Err(err) => Ok(Some(escape_control_chars(&failure::engine_error_message(&err)))),
    }
}

#[cfg(test)]
mod tests {
    use super::super::scripted::ScriptedEngine;
    use super::*;

    /// A rootful engine may succeed next time; a rootless one with cgroup v1 never will.
    #[tokio::test]
    async fn transient_refusal_is_not_stored() {
        for (info, kept) in [
            (
                r#"{"CgroupVersion":"1","CgroupDriver":"cgroupfs","SecurityOptions":[]}"#,
                "?",
            ),
            (r#"{"CgroupVersion":"2","SecurityOptions":["name=rootless"]}"#, "?"),
            (
                r#"{"CgroupVersion":"1","SecurityOptions":["name=seccomp","name=rootless"]}"#,
                "nie ma  jak",
            ),
            (r#"{"CgroupDriver":"none"}"#, "nie ma  jak"),
        ] {
            let engine = ScriptedEngine::new(vec![("GET", "/info", 200, info.as_bytes().to_vec())]);
            let freezer = Freezer::from_probe_result(&engine.docker, Some("nie ma $jak".to_owned())).await;
            assert_eq!(freezer.to_image_label(), kept, "{info}");
            assert_eq!(Freezer::from_image_label(Some(kept)).to_image_label(), kept);
        }
        let silent = ScriptedEngine::new(Vec::new());
        assert_eq!(
            Freezer::from_probe_result(&silent.docker, Some("x".to_owned())).await,
            Freezer::Unknown
        );
        assert_eq!(
            Freezer::from_probe_result(&silent.docker, None).await.to_image_label(),
            ""
        );
        assert_eq!(Freezer::from_image_label(None), Freezer::Works);
    }

    async fn refusal_for(status: u16, state: &str) -> Option<String> {
        let body = br#"{"message":"nie ma jak"}"#.to_vec();
        let state = format!(r#"{{"Id":"c1","State":{state}}}"#).into_bytes();
        let engine = ScriptedEngine::new(vec![
            ("POST", "/pause", status, body),
            ("POST", "/unpause", 204, Vec::new()),
            ("GET", "/containers/c1/json", 200, state),
        ]);
        freeze_refusal_reason(&engine.docker, "c1").await.expect("an answer")
    }

    #[tokio::test]
    async fn container_still_running_means_no_freezer() {
        assert_eq!(refusal_for(204, r#"{"Running":true,"Paused":true}"#).await, None);
        assert_eq!(
            refusal_for(500, r#"{"Running":true,"Paused":false}"#).await.as_deref(),
            Some("nie ma jak")
        );
        assert_eq!(
            refusal_for(409, r#"{"Running":true,"Paused":false}"#).await.as_deref(),
            Some("nie ma jak")
        );
        assert!(refusal_for(204, r#"{"Running":true,"Paused":false}"#).await.is_some());
        assert_eq!(
            refusal_for(409, r#"{"Running":false,"Paused":false}"#).await,
            None,
            "it ended meanwhile"
        );
    }
}
