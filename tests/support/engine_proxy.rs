//! A proxy to the engine that can be cut and frozen. Requires a tokio runtime.

#![allow(dead_code, reason = "each test program uses another part")]

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, Interest, Ready};
use tokio::net::unix::OwnedReadHalf;
use tokio::net::{UnixListener, UnixStream};
use tokio_util::sync::CancellationToken;

/// Forwarding delay in lossy mode.
const DELAY: Duration = Duration::from_millis(100);

/// Whether the other end is closed in both directions.
async fn is_closed(stream: &OwnedReadHalf) -> bool {
    stream.ready(Interest::WRITABLE).await.is_ok_and(Ready::is_write_closed)
}

/// Whether this is a request to make a network.
fn creates_network(bytes: &[u8]) -> bool {
    const CREATE_PATH: &[u8] = b"/networks/create";
    bytes.starts_with(b"POST ") && bytes.windows(CREATE_PATH.len()).any(|part| part == CREATE_PATH)
}

/// See [`EngineProxy::open_gated`].
async fn forward_gated(here: UnixStream, there: UnixStream, gate: CancellationToken) {
    let (mut from, mut back) = here.into_split();
    let (mut answers, mut to) = there.into_split();
    let asked = AtomicBool::new(false);
    let forward = async {
        let mut bytes = vec![0; 64 * 1024];
        loop {
            let count = from.read(&mut bytes).await?;
            if count == 0 {
                return to.shutdown().await;
            }
            // It is known before the engine is: no answer comes earlier.
            asked.fetch_or(creates_network(&bytes[..count]), Ordering::SeqCst);
            to.write_all(&bytes[..count]).await?;
        }
    };

    let backward = async {
        let mut bytes = vec![0; 64 * 1024];
        loop {
            let count = answers.read(&mut bytes).await?;
            if count == 0 {
                return back.shutdown().await;
            }
            if asked.load(Ordering::SeqCst) {
                gate.cancelled().await;
            }
            back.write_all(&bytes[..count]).await?;
        }
    };
    let _: (std::io::Result<()>, std::io::Result<()>) = tokio::join!(forward, backward);
}

/// A socket that leads to the engine's.
pub struct EngineProxy {
    dir: tempfile::TempDir,
    real: PathBuf,
    open: Option<CancellationToken>,
    hung: CancellationToken,
}

impl EngineProxy {
    pub fn new(real: &Path) -> Self {
        Self {
            dir: tempfile::tempdir().expect("a temporary directory"),
            real: real.to_owned(),
            open: None,
            hung: CancellationToken::new(),
        }
    }

    pub fn socket(&self) -> PathBuf {
        self.dir.path().join("engine.sock")
    }

    /// Accepts connections and forwards them with `pass` until cut.
    fn accept<F, W>(&mut self, pass: F)
    where
        F: Fn(UnixStream, UnixStream) -> W + Clone + Send + 'static,
        W: Future<Output = ()> + Send,
    {
        let listener = UnixListener::bind(self.socket()).expect("a socket");
        let token = CancellationToken::new();
        let real = self.real.clone();
        self.open = Some(token.clone());
        let all = token.clone();
        tokio::spawn(token.run_until_cancelled_owned(async move {
            while let Ok((here, _)) = listener.accept().await {
                let real = real.clone();
                let pass = pass.clone();
                tokio::spawn(all.clone().run_until_cancelled_owned(async move {
                    let there = UnixStream::connect(real).await.expect("the engine");
                    pass(here, there).await;
                }));
            }
        }));
    }

    /// Forwards everything, or accepts connections and never answers.
    pub fn open(&mut self, answers: bool) {
        self.hung = CancellationToken::new();
        let hung = self.hung.clone();
        self.accept(move |mut here, mut there| {
            let hung = hung.clone();
            async move {
                if !answers {
                    std::future::pending::<()>().await;
                }
                tokio::select! {
                    biased;
                    () = hung.cancelled() => std::future::pending().await,
                    _ = tokio::io::copy_bidirectional(&mut here, &mut there) => (),
                }
            }
        });
    }

    /// Forwards with a delay and discards data in flight when the client closes the connection, as Docker 25 and later
    /// does with input for an attached container. A half-close loses nothing.
    pub fn open_lossy(&mut self) {
        self.accept(|here, there| async move {
            let (from, mut back) = here.into_split();
            let (mut answers, mut to) = there.into_split();
            let forward = async move {
                let mut bytes = vec![0; 64 * 1024];
                loop {
                    from.readable().await?;
                    let count = match from.try_read(&mut bytes) {
                        Err(e) if e.kind() == std::io::ErrorKind::WouldBlock => continue,
                        count => count?,
                    };
                    tokio::time::sleep(DELAY).await;
                    if is_closed(&from).await {
                        return Ok::<_, std::io::Error>(());
                    }

                    match count {
                        0 => return to.shutdown().await,
                        _ => to.write_all(&bytes[..count]).await?,
                    }
                }
            };
            let backward = async move { tokio::io::copy(&mut answers, &mut back).await.map(drop) };
            let _ = tokio::join!(forward, backward);
        });
    }

    /// Forwards everything, but withholds the response to network creation until the gate opens (the token is
    /// cancelled).
    pub fn open_gated(&mut self) -> CancellationToken {
        let gate = CancellationToken::new();
        let held = gate.clone();
        self.accept(move |here, there| forward_gated(here, there, held.clone()));
        gate
    }

    /// Stops forwarding without closing anything. `cut` it to continue.
    pub fn hang(&self) {
        self.hung.cancel();
    }

    /// Closes all connections and the proxy.
    pub fn cut(&mut self) {
        self.open.take().expect("open").cancel();
        std::fs::remove_file(self.socket()).expect("its own socket");
    }
}
