//! Pulls the base image from its registry.

use std::collections::HashMap;
use std::time::Duration;

use bollard::errors::Error;
use bollard::models::CreateImageInfo;
use bollard::query_parameters::CreateImageOptionsBuilder;
use futures_util::{Stream, StreamExt};
use tokio::time::{Instant, timeout_at};

use super::connection::Engine;
use super::failure::{self, error_with_hint};
use super::image::{Image, ImageChoice, find_image};
use crate::Result;

/// How long the engine may be silent. Before its first line it gets a token, the tag and the manifest; after a broken
/// layer it waits for up to 20 s.
const IDLE_TIMEOUT: Duration = Duration::from_mins(1);
/// The same once every layer is downloaded: some engines are silent while they unpack.
const UNPACK_TIMEOUT: Duration = Duration::from_mins(5);

/// How far a pull has got.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PullProgress {
    pub downloaded_bytes: u64,
    /// It may grow, because the engine reports a layer's size only when its download begins.
    pub total_bytes: u64,
    /// Whether every layer has been downloaded.
    pub is_unpacking: bool,
}

/// Pulls the image and then looks for it even after an error: some engines end successful pulls with one. `report` is
/// called many times a second. `start_timeout` replaces the usual minute that the registry has for its first answer.
pub async fn pull(
    engine: &Engine,
    choice: &ImageChoice,
    start_timeout: Option<Duration>,
    report: impl FnMut(PullProgress),
) -> Result<Image> {
    let name = choice.registry_image_name();
    let (repo, tag) = split_repository_and_tag(&name);
    let options = CreateImageOptionsBuilder::new().from_image(repo).tag(tag).build();
    let messages = engine.docker.create_image(Some(options), None, None);
    let pulled = forward_pull_progress(messages, start_timeout, report).await;

    if let Some(image) = find_image(engine, choice).await? {
        return Ok(image);
    }

    let what = format!("pull {name}");
    Err(match pulled {
        Err(why) => error_with_hint(what, &why, pull_failure_hint(&name, &why)),
        Ok(()) => error_with_hint(what, "it was pulled, but isn't here", pull_failure_hint(&name, "")),
    })
}

/// Reads the engine's messages to the end and reports the progress. An error is the reason for a failed pull.
async fn forward_pull_progress(
    messages: impl Stream<Item = std::result::Result<CreateImageInfo, Error>>,
    mut start_timeout: Option<Duration>,
    mut report: impl FnMut(PullProgress),
) -> std::result::Result<(), String> {
    let mut messages = std::pin::pin!(messages);
    let mut layers = Layers::default();
    let mut progress_at = Instant::now();
    loop {
        let idle_timeout = if layers.are_downloaded() {
            UNPACK_TIMEOUT
        } else {
            start_timeout.take().unwrap_or(IDLE_TIMEOUT)
        };
        match timeout_at(progress_at + idle_timeout, messages.next()).await {
            Err(_) => return Err(format!("the engine sent no progress for {} s", idle_timeout.as_secs())),
            Ok(None) => return Ok(()),
            Ok(Some(Err(err))) => return Err(failure::engine_error_message(&err)),
            Ok(Some(Ok(info))) => {
                let before = layers.clone();
                layers.record(info);
                // With containerd's image store, the engine keeps repeating the count of a stalled download.
                if layers != before || layers.are_downloaded() {
                    progress_at = Instant::now();
                }
                report(layers.progress());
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
        format!("{check}run `docker login`, then `docker pull {image_name}`, which uses your account")
    } else {
        format!("check your network and try `docker pull {image_name}`, or use a local image (replab image list)")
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

#[derive(Clone, Default, PartialEq)]
struct Layer {
    status: String,
    downloaded_bytes: u64,
    /// 0 if the engine hasn't reported it.
    total_bytes: u64,
}

impl Layer {
    fn is_downloaded(&self) -> bool {
        ["Download complete", "Extracting", "Pull complete", "Already exists"].contains(&self.status.as_str())
    }
}

#[derive(Clone, Default, PartialEq)]
struct Layers(HashMap<String, Layer>);

impl Layers {
    fn record(&mut self, info: CreateImageInfo) {
        let Some(status) = info.status else { return };
        let layer = self.0.entry(info.id.unwrap_or_default()).or_default();
        layer.status = status;

        // While a layer is extracted, the same fields count that work from zero again.
        if layer.status == "Downloading" {
            let detail = info.progress_detail.unwrap_or_default();
            let bytes = |count: Option<i64>| u64::try_from(count.unwrap_or(0)).unwrap_or(0);
            layer.downloaded_bytes = bytes(detail.current);
            layer.total_bytes = bytes(detail.total).max(layer.downloaded_bytes);
        } else if layer.is_downloaded() {
            layer.downloaded_bytes = layer.total_bytes;
        }
    }

    fn progress(&self) -> PullProgress {
        PullProgress {
            downloaded_bytes: self.0.values().map(|layer| layer.downloaded_bytes).sum(),
            total_bytes: self.0.values().map(|layer| layer.total_bytes).sum(),
            is_unpacking: self.are_downloaded(),
        }
    }

    /// Whether all layers are downloaded, and only have to be unpacked.
    fn are_downloaded(&self) -> bool {
        // The first message has the repository and the last ones the digest; they are not layers.
        let mut layers = self
            .0
            .values()
            .filter(|layer| !layer.status.starts_with("Pulling from") && !layer.status.contains(':'))
            .peekable();
        layers.peek().is_some() && layers.all(Layer::is_downloaded)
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
    ) -> (std::result::Result<(), String>, Vec<PullProgress>) {
        let messages = stream::iter(lines.to_vec()).then(async |(silence, id, status)| {
            tokio::time::sleep(Duration::from_secs(silence)).await;
            Ok(info(id, status, 1_000_000))
        });
        let mut reported = Vec::new();
        let ended = forward_pull_progress(messages, None, |progress| reported.push(progress)).await;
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
        assert_eq!((ended, reported.len()), (Ok(()), good.len()));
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

    #[tokio::test(start_paused = true)]
    async fn a_repeated_byte_count_is_not_progress() {
        let (ended, reported) = follow_lines(&[(7, "a", "Downloading"); 100]).await;
        assert_eq!((ended.is_err(), reported.len()), (true, 9));
        let (ended, _) = follow_lines(&[(7, "a", "Extracting"); 100]).await;
        assert_eq!(ended, Ok(()));
    }

    #[tokio::test(start_paused = true)]
    async fn start_timeout_applies_only_to_the_first_answer() {
        for (silences, succeeds) in [([11, 1], false), ([9, 50], true)] {
            let messages = stream::iter(silences).then(async |silence| {
                tokio::time::sleep(Duration::from_secs(silence)).await;
                Ok(info("a", "Downloading", 1))
            });
            let ended = forward_pull_progress(messages, Some(Duration::from_secs(10)), drop).await;
            assert_eq!(ended.is_ok(), succeeds, "{silences:?}");
        }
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
    fn finished_layers_stay_in_the_total() {
        let mut layers = Layers::default();
        for (id, status, downloaded_mb, total_mb, is_unpacking) in [
            ("a", "Downloading", 2, 9, false),
            ("b", "Waiting", 2, 9, false),
            ("a", "Download complete", 9, 9, false),
            ("b", "Downloading", 11, 18, false),
            ("a", "Extracting", 11, 18, false),
            ("b", "Download complete", 18, 18, true),
        ] {
            layers.record(info(id, status, 2_000_000));
            let expected = PullProgress {
                downloaded_bytes: downloaded_mb * 1_000_000,
                total_bytes: total_mb * 1_000_000,
                is_unpacking,
            };
            assert_eq!(layers.progress(), expected, "{id}: {status}");
        }
    }
}
