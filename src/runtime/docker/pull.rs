//! Pulls the base image from its registry.

use std::collections::HashMap;
use std::time::Duration;

use bollard::errors::Error;
use bollard::models::CreateImageInfo;
use bollard::query_parameters::CreateImageOptionsBuilder;
use futures_util::{Stream, StreamExt};
use tokio::time::timeout;

use super::connection::Engine;
use super::failure::{self, error_with_hint};
use super::image::{Image, ImageChoice, find_image};
use super::text::escape_control_chars;
use crate::{ProgressSender, Result};

/// How long the engine may be silent. Before its first line it gets a token, the tag and the manifest; after a broken
/// layer it waits for up to 20 s.
const IDLE_TIMEOUT: Duration = Duration::from_mins(1);
/// The same once every layer is downloaded: some engines are silent while they unpack.
const UNPACK_TIMEOUT: Duration = Duration::from_mins(5);

/// Pulls the image and then looks for it even after an error: some engines end successful pulls with one.
pub async fn pull(engine: &Engine, choice: &ImageChoice, progress: &ProgressSender) -> Result<Image> {
    let name = choice.registry_image_name();
    let (repo, tag) = split_repository_and_tag(&name);
    let options = CreateImageOptionsBuilder::new().from_image(repo).tag(tag).build();
    let messages = engine.docker.create_image(Some(options), None, None);

    let report = |line: &str| {
        // The pull continues even if the progress receiver is gone.
        let _ = progress.send(format!("pulling {name}: {line}"));
    };
    let pulled = forward_pull_progress(messages, report).await;

    if let Some(image) = find_image(engine, choice).await? {
        return Ok(image);
    }

    let what = format!("pull {name}");
    Err(match pulled {
        Err(why) => error_with_hint(what, &why, pull_failure_hint(&name, &why)),
        Ok(()) => error_with_hint(what, "it was pulled, but isn't here", pull_failure_hint(&name, "")),
    })
}

/// Reads the engine's messages to the end and forwards progress lines. An error is the reason for a failed pull.
async fn forward_pull_progress(
    messages: impl Stream<Item = std::result::Result<CreateImageInfo, Error>>,
    mut report: impl FnMut(&str),
) -> std::result::Result<(), String> {
    let mut messages = std::pin::pin!(messages);
    let mut layers = Layers::default();
    loop {
        let idle_timeout = if layers.are_downloaded() {
            UNPACK_TIMEOUT
        } else {
            IDLE_TIMEOUT
        };
        match timeout(idle_timeout, messages.next()).await {
            Err(_) => return Err(format!("the engine sent no progress for {} s", idle_timeout.as_secs())),
            Ok(None) => return Ok(()),
            Ok(Some(Err(err))) => return Err(failure::engine_error_message(&err)),
            Ok(Some(Ok(info))) => {
                if let Some(line) = layers.update_progress_line(info) {
                    report(&line);
                }
            }
        }
    }
}

/// The next step for the user. `docker pull` uses the user's log-in, which this program doesn't know.
fn pull_failure_hint(image_name: &str, why: &str) -> String {
    let why = why.to_lowercase();
    let is_refused = ["toomanyrequests", "rate limit", "unauthorized", "denied"]
        .iter()
        .any(|word| why.contains(word));
    if is_refused {
        let check = if why.contains("does not exist") {
            "check the name; if it is right: "
        } else {
            ""
        };
        format!("{check}`docker login`, then `docker pull {image_name}`: that uses your log-in")
    } else {
        format!(
            "`docker pull {image_name}` where a registry can be reached, or name an image that is here (replab image list)"
        )
    }
}

fn split_repository_and_tag(name: &str) -> (&str, &str) {
    if name.contains('@') {
        return (name, "");
    }
    match name.rsplit_once(':') {
        Some((repo, tag)) if !tag.contains('/') => (repo, tag),
        _ => (name, "latest"),
    }
}

#[derive(Clone, PartialEq)]
struct Layer {
    status: String,
    /// In bytes; 0 if the engine doesn't report it.
    current: i64,
    total: i64,
}

#[derive(Default)]
struct Layers(HashMap<String, Layer>);

impl Layers {
    /// Records the message, and returns a progress line if it is new.
    fn update_progress_line(&mut self, info: CreateImageInfo) -> Option<String> {
        let id = info.id.unwrap_or_default();
        let status = info.status?;
        let detail = info.progress_detail.unwrap_or_default();
        let layer = Layer {
            status: status.clone(),
            current: detail.current.unwrap_or(0),
            total: detail.total.unwrap_or(0),
        };

        let previous = self.0.insert(id, layer.clone());
        if previous == Some(layer) || status == "Waiting" {
            return None;
        }

        let downloading = || self.0.values().filter(|layer| layer.status == "Downloading");
        let total_bytes: i64 = downloading().map(|layer| layer.total).sum();
        if total_bytes == 0 {
            return Some(escape_control_chars(&status));
        }

        let current_bytes: i64 = downloading().map(|layer| layer.current).sum();
        Some(format!(
            "{} of {} MB",
            current_bytes / 1_000_000,
            total_bytes / 1_000_000
        ))
    }

    /// Whether all layers are downloaded, and only have to be unpacked.
    fn are_downloaded(&self) -> bool {
        let is_loaded = |layer: &Layer| {
            ["Download complete", "Extracting", "Pull complete", "Already exists"].contains(&layer.status.as_str())
        };

        // The first message has the repository and the last ones the digest; they are not layers.
        let mut layers = self
            .0
            .values()
            .filter(|layer| !layer.status.starts_with("Pulling from") && !layer.status.contains(':'))
            .peekable();
        layers.peek().is_some() && layers.all(is_loaded)
    }
}

#[cfg(test)]
mod tests {
    use bollard::models::ProgressDetail;
    use futures_util::stream;

    use super::*;

    fn info(id: &str, status: &str, current: i64) -> CreateImageInfo {
        CreateImageInfo {
            id: Some(id.to_owned()).filter(|id| !id.is_empty()),
            status: Some(status.into()),
            progress_detail: Some(ProgressDetail {
                current: Some(current),
                total: Some(9_000_000),
            }),
            ..CreateImageInfo::default()
        }
    }

    /// Lines of an engine, each after so many seconds of silence.
    async fn follow_lines(
        lines: &[(u64, &'static str, &'static str)],
    ) -> (std::result::Result<(), String>, Vec<String>) {
        let messages = stream::iter(lines.to_vec()).then(async |(silence, id, status)| {
            tokio::time::sleep(Duration::from_secs(silence)).await;
            Ok(info(id, status, 1_000_000))
        });
        let mut reported = Vec::new();
        let ended = forward_pull_progress(messages, |line| reported.push(line.to_owned())).await;
        (ended, reported)
    }

    #[tokio::test(start_paused = true)]
    async fn pull_tolerates_silence_up_to_timeout() {
        let good = [
            (50, "18", "Pulling from library/postgres"),
            (1, "a", "Downloading"),
            (15, "a", "Retrying in 5 seconds"),
            (20, "a", "Retrying in 5 seconds"),
            (20, "a", "Download complete"),
            (250, "a", "Pull complete"),
        ];
        let (ended, reported) = follow_lines(&good).await;
        assert_eq!(
            (ended, reported.len()),
            (Ok(()), 5),
            "repeated lines are reported once: {reported:?}"
        );
        let (ended, _) = follow_lines(&[(70, "18", "Pulling from library/postgres")]).await;
        assert_eq!(ended, Err("the engine sent no progress for 60 s".to_owned()));
        let (ended, _) = follow_lines(&[
            (1, "a", "Download complete"),
            (1, "b", "Downloading"),
            (70, "b", "Downloading"),
        ])
        .await;
        assert!(ended.is_err(), "one layer is still to be loaded");
    }

    #[test]
    fn refusal_hints_at_docker_login() {
        for why in [
            "toomanyrequests: You have reached your pull rate limit",
            "unauthorized: authentication required",
            "pull access denied for x, repository does not exist or may require 'docker login'",
        ] {
            assert!(
                pull_failure_hint("postgres:18", why).contains("`docker login`, then `docker pull postgres:18`"),
                "{why}"
            );
        }
        assert!(pull_failure_hint("postgres:18", "no such host").contains("replab image list"));
    }

    #[test]
    fn registry_port_is_not_a_tag() {
        assert_eq!(split_repository_and_tag("postgres:18"), ("postgres", "18"));
        assert_eq!(split_repository_and_tag("host:5000/pg"), ("host:5000/pg", "latest"));
        assert_eq!(split_repository_and_tag("host:5000/pg:17"), ("host:5000/pg", "17"));
        assert_eq!(split_repository_and_tag("pg@sha256:ab"), ("pg@sha256:ab", ""));
    }

    #[test]
    fn progress_sums_all_layers() {
        let mut layers = Layers::default();
        assert_eq!(
            layers
                .update_progress_line(info("a", "Downloading", 2_000_000))
                .as_deref(),
            Some("2 of 9 MB")
        );

        assert_eq!(
            layers
                .update_progress_line(info("b", "Downloading", 2_000_000))
                .as_deref(),
            Some("4 of 18 MB")
        );
        assert_eq!(layers.update_progress_line(info("b", "Downloading", 2_000_000)), None);
    }
}
