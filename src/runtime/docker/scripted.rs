//! A fake engine with fixed answers, for tests: real engines word the same thing differently, or say nothing.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::os::unix::net::{UnixListener, UnixStream};
use std::sync::{Arc, Mutex};

use bollard::{API_DEFAULT_VERSION, Docker};
use replab_data::lock_ignoring_poison;

use super::container::Container;

/// The request's method and the end of its path, then the status and body of the answer.
pub(super) type ScriptedResponse = (&'static str, &'static str, u16, Vec<u8>);

/// Answers as long as the test lives. Of several answers to the same request, each is given once and the last one
/// repeatedly.
pub(super) struct ScriptedEngine {
    _dir: tempfile::TempDir,
    pub(super) docker: Docker,
    requests: Arc<Mutex<Vec<String>>>,
}

impl ScriptedEngine {
    pub(super) fn new(mut answers: Vec<ScriptedResponse>) -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        let socket = dir.path().join("engine.sock");
        let listener = UnixListener::bind(&socket).expect("a socket");
        let docker = Docker::connect_with_unix(&socket.to_string_lossy(), 5, API_DEFAULT_VERSION).expect("a client");
        let requests = Arc::new(Mutex::new(Vec::new()));
        let received = Arc::clone(&requests);
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                // Fails if the client has closed the connection.
                let _ = serve_scripted_response(&stream, &mut answers, &received);
            }
        });

        Self {
            _dir: dir,
            docker,
            requests,
        }
    }

    /// The container that the tests' answers name.
    pub(super) fn container(&self) -> Container {
        Container::new(&self.docker, "c1", "test")
    }

    pub(super) fn received_requests(&self) -> Vec<String> {
        lock_ignoring_poison(&self.requests).clone()
    }
}

fn serve_scripted_response(
    mut stream: &UnixStream,
    answers: &mut Vec<ScriptedResponse>,
    received: &Mutex<Vec<String>>,
) -> std::io::Result<()> {
    let mut reader = BufReader::new(stream);
    let mut request_line = String::new();
    let mut length = 0;
    reader.read_line(&mut request_line)?;
    loop {
        let mut line = String::new();
        reader.read_line(&mut line)?;
        if let Some(bytes) = line.to_ascii_lowercase().strip_prefix("content-length:") {
            length = bytes.trim().parse().unwrap_or(0);
        }
        if line.trim().is_empty() {
            break;
        }
    }

    let mut body = vec![0; length];
    reader.read_exact(&mut body)?;
    lock_ignoring_poison(received).push(String::from_utf8_lossy(&body).into_owned());

    let mut words = request_line.split([' ', '?']);
    let method = words.next().unwrap_or_default();
    let path = words.next().unwrap_or_default();

    let fits = |answer: &ScriptedResponse| answer.0 == method && path.ends_with(answer.1);
    let at = answers.iter().position(fits);
    let (status, body) = match at {
        Some(at) if answers[at + 1..].iter().any(fits) => (answers[at].2, answers.remove(at).3),
        Some(at) => (answers[at].2, answers[at].3.clone()),
        None => (404, br#"{"message":"nothing is here"}"#.to_vec()),
    };

    let kind = if body.starts_with(b"{") {
        "application/json"
    } else {
        "application/x-tar"
    };
    let opening = format!("HTTP/1.1 {status} X\r\nContent-Type: {kind}\r\nConnection: close\r\n");
    stream.write_all(format!("{opening}Content-Length: {}\r\n\r\n", body.len()).as_bytes())?;
    stream.write_all(&body)
}
