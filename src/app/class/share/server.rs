//! The HTTP server of a shared lab: `/WORD` is the page, `/WORD/events/N` the event stream from N on, and `/WORD/say`
//! takes votes.

use std::collections::{HashMap, HashSet};
use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full, Limited, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper::header::{self, HeaderValue};
use hyper::http::uri::Authority;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use replab_data::lock_ignoring_poison;
use replab_pg::secret::random_bytes;
use replab_ui::class::ClassStatus;
use rustix::process::{Resource, getrlimit};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

use super::audience::Audience;
use super::default_route_ip;
use super::events::EventFeed;
use crate::app::page::html;

/// The default port, used unless another is given or it is in use.
const DEFAULT_PORT: u16 = 7432;
/// Maximum concurrent connections. The lab's relays need the rest of the usual 1,024 file descriptors.
const MAX_CONNECTIONS: usize = 500;
/// A connection that accepts no event for this long is dropped.
const STALL_TIMEOUT: Duration = Duration::from_secs(10);
/// Bytes buffered per viewer, both in this process and in the kernel; also the request size limit.
const BUFFER_BYTES: usize = 16 << 10;
const SYLLABLES: usize = 4;
/// After this many distinct wrong codes within [`GUESS_PERIOD`], a client is refused for the rest of that period. A
/// repeated code counts once, because a stale tab repeats its code.
const MAX_GUESSES: usize = 30;
const GUESS_PERIOD: Duration = Duration::from_mins(1);
const CONTENT_SECURITY_POLICY: &str = "default-src 'none'; script-src 'unsafe-inline'; style-src 'unsafe-inline'; connect-src 'self'; frame-ancestors 'none'";

type Body = UnsyncBoxBody<Bytes, !>;

/// A running server. Dropping it closes all connections.
#[derive(Debug)]
pub(super) struct ShareServer {
    pub site: Arc<Site>,
    at: SocketAddr,
    _accepting: AbortOnDropHandle<()>,
}

#[derive(Debug)]
pub(super) struct Site {
    pub events: EventFeed,
    audience: Arc<Mutex<Audience>>,
    /// The only host name that is served, to prevent DNS rebinding.
    host: String,
    access_code: String,
    page: Bytes,
    /// Each client's wrong access codes, and when it sent the first.
    guesses: Mutex<HashMap<IpAddr, (HashSet<String>, Instant)>>,
}

impl ShareServer {
    /// Listens at `HOST` or `HOST:PORT`. The error says why not, and what would work.
    pub(super) fn start(address: &str, audience: Arc<Mutex<Audience>>) -> Result<Self, String> {
        let refused = |why: &str| {
            format!(
                "can't share at {address}: {why}. This machine's address is {}",
                default_route_ip()
            )
        };
        let (host, port) = host_and_port(address).ok_or_else(|| refused("expected HOST or HOST:PORT"))?;
        let resolved = format!("{host}:{}", port.unwrap_or(DEFAULT_PORT))
            .to_socket_addrs()
            .ok();
        let at = resolved
            .and_then(|addresses| addresses.min_by_key(SocketAddr::is_ipv6))
            .ok_or_else(|| refused("the name doesn't resolve"))?;
        if at.ip().is_unspecified() {
            return Err(refused("that means every network, so choose one"));
        }

        let listener = match listen(at) {
            Err(why) if why.kind() == ErrorKind::AddrInUse && port.is_none() => listen(SocketAddr::new(at.ip(), 0)),
            listener => listener,
        };
        let failed = |why: io::Error| match why.kind() {
            ErrorKind::AddrNotAvailable => refused("that is not an address of this machine"),
            ErrorKind::AddrInUse => {
                format!("can't share at {address}: the port is in use. Choose another port, or omit it")
            }
            _ => refused(&why.to_string()),
        };
        let listener = listener.map_err(failed)?;
        let at = listener.local_addr().map_err(failed)?;
        let access_code = random_access_code().map_err(failed)?;

        let site = Arc::new(Site {
            events: EventFeed::default(),
            audience,
            host,
            access_code,
            page: html::live().into(),
            guesses: Mutex::default(),
        });
        let accepting = AbortOnDropHandle::new(tokio::spawn(accept_connections(listener, Arc::clone(&site))));
        Ok(Self {
            site,
            at,
            _accepting: accepting,
        })
    }

    pub(super) fn url(&self) -> String {
        format!("http://{}:{}/{}", self.site.host, self.at.port(), self.site.access_code)
    }

    pub(super) fn describe(&self) -> String {
        let who = if self.at.ip().is_loopback() {
            "only browsers on this machine"
        } else {
            "browsers"
        };
        format!("listening on {}: {who} can see the lab at {}", self.at, self.url())
    }

    pub(super) fn class_status(&self) -> ClassStatus {
        ClassStatus {
            url: self.url(),
            is_hosted: super::seat::login().is_some(),
            viewers: self.site.events.viewer_count(),
            ..lock_ignoring_poison(&self.site.audience).class_status()
        }
    }
}

fn host_and_port(address: &str) -> Option<(String, Option<u16>)> {
    if let Ok(IpAddr::V6(ip)) = address.parse() {
        return Some((format!("[{ip}]"), None));
    }
    let parsed: Authority = address.parse().ok()?;
    if parsed.port().is_none() && parsed.host() != address {
        return None;
    }
    Some((parsed.host().to_lowercase(), parsed.port_u16()))
}

/// A pronounceable access code, one of 16 million.
fn random_access_code() -> io::Result<String> {
    let syllable = |byte: u8| {
        [
            b"bdfghjklmnprstvz"[usize::from(byte % 16)],
            b"aeio"[usize::from(byte / 64)],
        ]
    };
    Ok(random_bytes::<SYLLABLES>()?
        .into_iter()
        .flat_map(syllable)
        .map(char::from)
        .collect())
}

fn listen(at: SocketAddr) -> io::Result<TcpListener> {
    let socket = if at.is_ipv4() {
        TcpSocket::new_v4()?
    } else {
        TcpSocket::new_v6()?
    };
    socket.set_reuseaddr(true)?;
    socket.set_send_buffer_size(BUFFER_BYTES as u32)?;
    socket.bind(at)?;
    socket.listen(MAX_CONNECTIONS as u32)
}

async fn accept_connections(listener: TcpListener, site: Arc<Site>) {
    // Under a low hard limit, the lab keeps half of the file descriptors.
    let half_of_descriptors = getrlimit(Resource::Nofile)
        .current
        .map_or(usize::MAX, |files| (files / 2) as usize);
    let max_connections = MAX_CONNECTIONS.min(half_of_descriptors);

    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            accepted = listener.accept(), if connections.len() < max_connections => match accepted {
                Ok((stream, from)) => {
                    connections.spawn(serve_connection(stream, from.ip(), Arc::clone(&site)));
                }
                // Out of file descriptors, most likely.
                Err(_) => sleep(Duration::from_millis(50)).await,
            },
            Some(_) = connections.join_next() => {}
        }
    }
}

async fn serve_connection(stream: TcpStream, from: IpAddr, site: Arc<Site>) {
    // hyper asks for the next event only when it has buffer space, so each such request shows that the viewer reads.
    let progress = Arc::new(Notify::new());
    let service = service_fn(|request| async { Ok::<_, !>(site.respond(request, from, &progress).await) });
    let mut http = http1::Builder::new();
    tokio::select! {
        _ = http.keep_alive(false).max_buf_size(BUFFER_BYTES).serve_connection(TokioIo::new(stream), service) => {}
        () = async { while timeout(STALL_TIMEOUT, progress.notified()).await.is_ok() {} } => {}
    }
}

impl Site {
    async fn respond(&self, request: Request<Incoming>, from: IpAddr, progress: &Arc<Notify>) -> Response<Body> {
        let (head, body) = request.into_parts();
        let host = head
            .headers
            .get(header::HOST)
            .and_then(|host| host_and_port(host.to_str().ok()?));
        if host.is_none_or(|(host, _)| host != self.host) {
            return text_response(
                StatusCode::MISDIRECTED_REQUEST,
                "Use the address shown on the presenter's screen.",
            );
        }

        let path: Vec<&str> = head.uri.path().trim_matches('/').split('/').collect();
        if let Some(refusal) = self.refuse_if_bad_access_code(path[0], from) {
            return refusal;
        }

        match (head.method, &path[1..]) {
            (Method::GET, []) => {
                response_with_headers("text/html; charset=utf-8", Full::new(self.page.clone()).boxed_unsync())
            }
            (Method::GET, ["events", next]) => {
                let viewer = (
                    self.events.subscribe_from(next.parse().unwrap_or(0)),
                    Arc::clone(progress),
                );
                let events = futures_util::stream::unfold(viewer, |(mut viewer, progress)| async {
                    progress.notify_one();
                    let event = viewer.next_event_or_keepalive().await?;
                    Some((Ok(Frame::data(event)), (viewer, progress)))
                });
                response_with_headers("text/event-stream", StreamBody::new(events).boxed_unsync())
            }
            (Method::POST, ["say"]) => {
                let body = Limited::new(body, BUFFER_BYTES).collect().await.ok();
                let message = body.and_then(|body| serde_json::from_slice(&body.to_bytes()).ok());
                match message.and_then(|message| lock_ignoring_poison(&self.audience).handle_message(message)) {
                    Some(reply) => text_response(StatusCode::OK, &reply),
                    None => text_response(StatusCode::BAD_REQUEST, "That message can't be accepted now."),
                }
            }
            _ => text_response(StatusCode::NOT_FOUND, "There is no such page."),
        }
    }

    fn refuse_if_bad_access_code(&self, given_code: &str, from: IpAddr) -> Option<Response<Body>> {
        let mut guesses = lock_ignoring_poison(&self.guesses);
        guesses.retain(|_, (_, since)| since.elapsed() < GUESS_PERIOD);
        if guesses.get(&from).is_some_and(|(wrong, _)| wrong.len() >= MAX_GUESSES) {
            return Some(text_response(
                StatusCode::TOO_MANY_REQUESTS,
                "Too many wrong access codes. Try again in a minute.",
            ));
        }

        if given_code.eq_ignore_ascii_case(&self.access_code) {
            return None;
        }

        // A path of another length is no guess: browsers request icons automatically.
        if given_code.len() == self.access_code.len() {
            let (wrong, _) = guesses.entry(from).or_insert_with(|| (HashSet::new(), Instant::now()));
            wrong.insert(given_code.to_owned());
        }

        Some(text_response(
            StatusCode::NOT_FOUND,
            "The address must end with the access code shown on the presenter's screen.",
        ))
    }
}

fn text_response(status: StatusCode, text: &str) -> Response<Body> {
    let mut response = response_with_headers("text/plain; charset=utf-8", Full::from(text.to_owned()).boxed_unsync());
    *response.status_mut() = status;
    response
}

fn response_with_headers(content_type: &'static str, body: Body) -> Response<Body> {
    let headers = [
        (header::CONTENT_TYPE, content_type),
        (header::CACHE_CONTROL, "no-store"),
        (header::CONTENT_SECURITY_POLICY, CONTENT_SECURITY_POLICY),
    ];
    let mut response = Response::new(body);
    response
        .headers_mut()
        .extend(headers.map(|(name, value)| (name, HeaderValue::from_static(value))));
    response
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncWriteExt as _;

    use super::*;

    #[tokio::test]
    async fn stalled_viewer_is_dropped() {
        let server = ShareServer::start("127.0.0.1:0", Arc::default()).unwrap();
        for _ in 0..200 {
            server.site.events.push_event(&"x".repeat(50_000), false);
        }
        let mut viewer = TcpStream::connect(server.at).await.unwrap();
        let request = format!(
            "GET /{}/events/0 HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n",
            server.site.access_code
        );
        viewer.write_all(request.as_bytes()).await.unwrap();
        viewer.peek(&mut [0]).await.unwrap();
        assert_eq!(server.class_status().viewers, 1);
        tokio::time::pause();
        sleep(STALL_TIMEOUT * 10).await;
        assert_eq!(server.class_status().viewers, 0);
    }

    #[tokio::test]
    async fn access_code_guesses_are_rate_limited() {
        let server = ShareServer::start("127.0.0.1:0", Arc::default()).unwrap();
        let status = |code: &str, from: u8| {
            server
                .site
                .refuse_if_bad_access_code(code, [127, 0, 0, from].into())
                .map(|r| r.status().as_u16())
        };
        for _ in 0..MAX_GUESSES {
            assert_eq!(status("aaaaaaaa", 1), Some(404));
        }
        assert_eq!(status(&server.site.access_code, 1), None);
        for n in 1..MAX_GUESSES {
            assert_eq!(status(&format!("{n:08}"), 1), Some(404));
        }
        assert_eq!(
            (status(&server.site.access_code, 1), status(&server.site.access_code, 2)),
            (Some(429), None)
        );
    }

    #[tokio::test]
    async fn unusable_address_is_rejected_with_cause() {
        let server = ShareServer::start("127.0.0.1:0", Arc::default()).unwrap();
        let taken = server.at.to_string();
        for (address, cause) in [
            ("0.0.0.0", "every network"),
            ("::", "every network"),
            ("127.0.0.1:99999", "expected HOST"),
            ("http://127.0.0.1/", "expected HOST"),
            (&taken, "is in use"),
        ] {
            let why = ShareServer::start(address, Arc::default()).unwrap_err();
            assert!(why.contains(cause), "{why}");
        }
    }
}
