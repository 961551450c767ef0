//! A mock engine that has no images and can't pull any. It can switch to the real engine once an image has been
//! obtained.

#![allow(dead_code, reason = "each test program uses another part")]

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::Shutdown;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

const LISTS: [&str; 3] = ["/containers/json", "/images/json", "/networks"];

/// It answers as long as the test program lives.
pub struct EmptyEngine {
    dir: tempfile::TempDir,
    kind: Arc<MockConfig>,
}

struct MockConfig {
    /// The version of its API.
    api: &'static str,
    /// From the moment this file is there, everything goes to the engine behind this socket.
    real: Option<(PathBuf, PathBuf)>,
    pull: Pull,
    pulls: AtomicUsize,
}

/// How a pull behaves.
#[derive(Clone, Copy)]
enum Pull {
    Fails,
    /// Any pull succeeds and creates the marker file.
    Works,
    /// The pull starts, then stalls until the client disconnects.
    Stalls,
}

impl EmptyEngine {
    pub fn start() -> Self {
        Self::of_api("1.44")
    }

    /// One whose API has this version.
    pub fn of_api(api: &'static str) -> Self {
        Self::of(
            tempfile::tempdir().unwrap(),
            MockConfig {
                api,
                real: None,
                pull: Pull::Fails,
                pulls: AtomicUsize::new(0),
            },
        )
    }

    /// An engine whose registry stalls.
    pub fn that_stalls() -> Self {
        Self::of(
            tempfile::tempdir().unwrap(),
            MockConfig {
                api: "1.44",
                real: None,
                pull: Pull::Stalls,
                pulls: AtomicUsize::new(0),
            },
        )
    }

    /// One that becomes the real one, images and all, when something was pulled, if it can do that, or else when
    /// [`Self::mark`] is made.
    pub fn until_filled(real: &Path, pulls: bool) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let real = Some((dir.path().join("filled"), real.to_owned()));
        Self::of(
            dir,
            MockConfig {
                api: "1.41",
                real,
                pull: if pulls { Pull::Works } else { Pull::Fails },
                pulls: AtomicUsize::new(0),
            },
        )
    }

    fn of(dir: tempfile::TempDir, kind: MockConfig) -> Self {
        let engine = Self {
            dir,
            kind: Arc::new(kind),
        };
        let listener = UnixListener::bind(engine.socket()).unwrap();
        let kind = Arc::clone(&engine.kind);
        std::thread::spawn(move || {
            listener
                .incoming()
                .flatten()
                .for_each(|stream| drop(kind.serve(stream)));
        });
        engine
    }

    pub fn socket(&self) -> PathBuf {
        self.dir.path().join("engine.sock")
    }

    /// How many pulls it has been asked for.
    pub fn pulls(&self) -> usize {
        self.kind.pulls.load(Ordering::Relaxed)
    }

    /// The file that makes it the real one.
    pub fn marker(&self) -> &Path {
        &self.kind.real.as_ref().expect("one that can be filled").0
    }
}

impl MockConfig {
    fn serve(&self, stream: UnixStream) -> std::io::Result<()> {
        match &self.real {
            Some((mark, real)) if mark.exists() => forward(stream, UnixStream::connect(real)?),
            _ => self.answer(&stream),
        }
    }

    /// One request a connection: what is asked for decides, and no request here has a body.
    fn answer(&self, mut stream: &UnixStream) -> std::io::Result<()> {
        let mut lines = BufReader::new(stream).lines();
        let asked = lines.next().unwrap_or_else(|| Ok(String::new()))?;
        for line in lines {
            if line?.is_empty() {
                break;
            }
        }

        let path = asked.split([' ', '?']).nth(1).unwrap_or_default();
        if path.ends_with("/images/create") {
            self.pulls.fetch_add(1, Ordering::Relaxed);
        }
        let (status, body) = match (path.rsplit('/').next(), self.pull) {
            (Some("version"), _) => ("200 OK", format!(r#"{{"ApiVersion":"{}"}}"#, self.api)),
            (Some("info" | "volumes"), _) => ("200 OK", "{}".to_owned()),
            _ if LISTS.iter().any(|list| path.ends_with(list)) => ("200 OK", "[]".to_owned()),
            (Some("create"), Pull::Works) => ("200 OK", self.pulled()?),
            (Some("create"), Pull::Stalls) => return stall(stream),
            _ => ("404 Not Found", r#"{"message":"nothing is here"}"#.to_owned()),
        };
        let length = body.len();
        let head = format!("HTTP/1.1 {status}\r\nContent-Type: application/json\r\nConnection: close\r\n");
        stream.write_all(format!("{head}Content-Length: {length}\r\n\r\n{body}").as_bytes())
    }

    fn pulled(&self) -> std::io::Result<String> {
        if let Some((mark, _)) = &self.real {
            std::fs::write(mark, "")?;
        }
        Ok(r#"{"status":"Pull complete"}"#.to_owned())
    }
}

/// The first 30 of a pull's 90 MB, and then nothing until the other end closes.
fn stall(mut stream: &UnixStream) -> std::io::Result<()> {
    stream.write_all(
        b"HTTP/1.1 200 OK\r\nContent-Type: application/json\r\n\r\n{\"status\":\"Pulling from library/postgres\"}\r\n",
    )?;
    for step in 1..=300 {
        let detail = serde_json::json!({"current": step * 100_000, "total": 90_000_000});
        let message = serde_json::json!({"id": "layer", "status": "Downloading", "progressDetail": detail});
        stream.write_all(format!("{message}\r\n").as_bytes())?;
    }
    stream.read(&mut [0]).map(drop)
}

/// Forwards in both directions until both ends are closed.
fn forward(here: UnixStream, there: UnixStream) -> std::io::Result<()> {
    let back = (there.try_clone()?, here.try_clone()?);
    for (mut from, mut to) in [(here, there), back] {
        std::thread::spawn(move || {
            // Either end has closed: this direction is finished.
            let _ = std::io::copy(&mut from, &mut to);
            let _ = to.shutdown(Shutdown::Write);
        });
    }
    Ok(())
}
