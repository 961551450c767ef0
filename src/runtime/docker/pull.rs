//! Pulls the base image from its registry.

use std::collections::HashMap;
use std::time::Duration;

use bollard::errors::Error;
use bollard::models::CreateImageInfo;
use bollard::query_parameters::CreateImageOptionsBuilder;
use futures_util::{Stream, StreamExt};
use tokio::time::{Instant, timeout};

use super::connection::Engine;
use super::failure::{self, error_with_hint};
use super::image::{Image, ImageChoice, find_image};
use crate::RuntimeError;

/// The size of the official image's download, from the repository docker-library/repo-info.
pub const IMAGE_SIZE: &str = "about 160 MB";

/// How long the engine may be silent. Before its first line it gets a token, the tag and the manifest; after a broken
/// layer it waits for up to 20 s.
const IDLE_TIMEOUT: Duration = Duration::from_mins(1);
/// How long it may report no progress. Some engines are silent while they unpack, and containerd only counts whole
/// megabytes.
const PROGRESS_TIMEOUT: Duration = Duration::from_mins(5);
const SHORT_START_TIMEOUT: Duration = Duration::from_secs(10);

/// When a slow pull is given up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PullTimeouts {
    /// As usual, but also if the registry's first answer takes ten seconds.
    Short,
    /// After a minute of silence, or five minutes without progress.
    Usual,
    /// Never, because a person can end it.
    None,
}

/// A pull that has brought no usable image.
#[derive(Clone, Debug)]
pub struct PullError {
    pub cause: RuntimeError,
    /// Whether it was given up, and so might have succeeded with more time.
    pub is_timeout: bool,
}

impl From<RuntimeError> for PullError {
    fn from(cause: RuntimeError) -> Self {
        Self {
            cause,
            is_timeout: false,
        }
    }
}

/// Why the engine's messages have ended early.
#[derive(Debug, PartialEq, Eq)]
enum Interruption {
    Timeout(Duration),
    Error(String),
}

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
/// called many times a second.
pub async fn pull(
    engine: &Engine,
    choice: &ImageChoice,
    timeouts: PullTimeouts,
    report: impl FnMut(PullProgress),
) -> Result<Image, PullError> {
    let name = choice.registry_image_name();
    let (repo, tag) = split_repository_and_tag(&name);
    let options = CreateImageOptionsBuilder::new().from_image(repo).tag(tag).build();
    // The client's own timeout would end the wait for the first line.
    let client = engine.client_with_timeout(Duration::from_hours(24));
    let messages = client.create_image(Some(options), None, None);
    let pulled = forward_pull_progress(messages, timeouts, report).await;

    if let Some(image) = find_image(engine, choice).await? {
        return Ok(image);
    }

    let is_timeout = matches!(pulled, Err(Interruption::Timeout(_)));
    let why = match pulled {
        Err(Interruption::Timeout(limit)) => format!("the engine sent no progress for {} s", limit.as_secs()),
        Err(Interruption::Error(why)) => why,
        Ok(()) => "it was pulled, but isn't here".to_owned(),
    };
    let kind = if is_timeout {
        FailureKind::Network
    } else {
        FailureKind::of(&why)
    };
    let cause = error_with_hint(format!("pull {name}"), why, kind.hint(&name));
    Err(PullError { cause, is_timeout })
}

/// Reads the engine's messages to the end and reports the progress.
async fn forward_pull_progress(
    messages: impl Stream<Item = Result<CreateImageInfo, Error>>,
    timeouts: PullTimeouts,
    mut report: impl FnMut(PullProgress),
) -> Result<(), Interruption> {
    let mut messages = std::pin::pin!(messages);
    let mut layers = Layers::default();
    let mut progress_at = Instant::now();
    let mut idle_timeout = if timeouts == PullTimeouts::Short {
        SHORT_START_TIMEOUT
    } else {
        IDLE_TIMEOUT
    };
    loop {
        let message = if timeouts == PullTimeouts::None {
            messages.next().await
        } else {
            let next = timeout(idle_timeout, messages.next()).await;
            next.map_err(|_| Interruption::Timeout(idle_timeout))?
        };
        let Some(message) = message else { return Ok(()) };
        let info = message.map_err(|err| Interruption::Error(failure::engine_error_message(&err)))?;

        let before = layers.clone();
        layers.record(info);
        report(layers.progress());
        idle_timeout = if layers.are_downloaded() {
            PROGRESS_TIMEOUT
        } else {
            IDLE_TIMEOUT
        };

        // With containerd's image store, the engine keeps repeating the count of a stalled download.
        if layers != before || layers.are_downloaded() {
            progress_at = Instant::now();
        } else if timeouts != PullTimeouts::None && progress_at.elapsed() > PROGRESS_TIMEOUT {
            return Err(Interruption::Timeout(PROGRESS_TIMEOUT));
        }
    }
}

/// The cause of a failed pull. Engines only report it in words, and each has its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum FailureKind {
    FullDisk,
    RateLimit,
    Denied,
    Network,
    Unknown,
}

impl FailureKind {
    fn of(error: &str) -> Self {
        const WORDS: [(FailureKind, &[&str]); 4] = [
            (FailureKind::FullDisk, &["no space left", "disk quota exceeded"]),
            (
                FailureKind::RateLimit,
                &["toomanyrequests", "too many requests", "rate limit"],
            ),
            (FailureKind::Denied, &["unauthorized", "access denied", "denied:"]),
            (
                FailureKind::Network,
                &[
                    "dial tcp",
                    "no such host",
                    "timeout",
                    "deadline exceeded",
                    "connection re",
                    "unreachable",
                    "proxyconnect",
                    "x509",
                    "unexpected eof",
                ],
            ),
        ];
        let error = error.to_lowercase();
        let found = WORDS
            .iter()
            .find(|(_, words)| words.iter().any(|word| error.contains(word)));
        found.map_or(Self::Unknown, |(kind, _)| *kind)
    }

    /// The cause in plain words, and the next step. Only `docker pull` knows the user's account.
    fn hint(self, image: &str) -> String {
        let with_account =
            format!("replab pulls anonymously, so to use your Docker account, run `docker pull {image}` yourself");
        match self {
            Self::FullDisk => {
                "Docker's disk is full: `replab clean` removes old labs, and `docker system df` shows what \
                               else takes space. Docker Desktop's settings can enlarge its disk"
                    .to_owned()
            }
            Self::RateLimit => {
                format!("this address has reached the registry's rate limit: try again later. {with_account}")
            }
            Self::Denied => format!("check the image's name. {with_account}"),
            Self::Network => {
                "Docker can't reach the registry: check your network and Docker's proxy settings".to_owned()
            }
            Self::Unknown => format!("try `docker pull {image}`, or use a local image (replab image list)"),
        }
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
    ) -> (Result<(), Interruption>, Vec<PullProgress>) {
        let messages = stream::iter(lines.to_vec()).then(async |(silence, id, status)| {
            tokio::time::sleep(Duration::from_secs(silence)).await;
            Ok(info(id, status, 1_000_000))
        });
        let mut reported = Vec::new();
        let ended = forward_pull_progress(messages, PullTimeouts::Usual, |progress| reported.push(progress)).await;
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
        assert_eq!(ended, Err(Interruption::Timeout(IDLE_TIMEOUT)));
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
        assert_eq!((ended.is_err(), reported.len()), (true, 44));
        let (ended, _) = follow_lines(&[(7, "a", "Extracting"); 100]).await;
        assert_eq!(ended, Ok(()));
    }

    #[tokio::test(start_paused = true)]
    async fn the_short_timeout_applies_only_to_the_first_answer() {
        for (timeouts, silences, succeeds) in [
            (PullTimeouts::Short, [11, 1], false),
            (PullTimeouts::Short, [9, 50], true),
            (PullTimeouts::Usual, [11, 1], true),
            (PullTimeouts::None, [900, 900], true),
        ] {
            let messages = stream::iter(silences).then(async |silence| {
                tokio::time::sleep(Duration::from_secs(silence)).await;
                Ok(info("a", "Downloading", 1))
            });
            let ended = forward_pull_progress(messages, timeouts, drop).await;
            assert_eq!(ended.is_ok(), succeeds, "{timeouts:?} {silences:?}");
        }
    }

    #[test]
    fn the_engines_words_name_the_cause() {
        for (error, kind) in [
            ("write /usr/lib/x: no space left on device", FailureKind::FullDisk),
            (
                "toomanyrequests: You have reached your pull rate limit",
                FailureKind::RateLimit,
            ),
            (
                "unexpected status from HEAD request: 429 Too Many Requests",
                FailureKind::RateLimit,
            ),
            ("unauthorized: authentication required", FailureKind::Denied),
            (
                "pull access denied for x, repository does not exist",
                FailureKind::Denied,
            ),
            ("dial tcp: lookup registry.example: no such host", FailureKind::Network),
            ("net/http: TLS handshake timeout", FailureKind::Network),
            ("manifest for sha256:4290 not found", FailureKind::Unknown),
        ] {
            assert_eq!(FailureKind::of(error), kind, "{error}");
        }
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
