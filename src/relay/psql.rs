//! The address to which the psql of `i` connects. It passes all messages on unchanged, and reports the user's statements.
//!
//! There is one exception, for the unprivileged role in a stranger's lesson. PostgreSQL can't grant some harmless
//! statements without dangerous rights, so those [run as a superuser](replab_pg::sql::learner), as with the `sql` command.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use replab_data::nodes::psql::{ConnectionId, PsqlEvent};
use replab_data::{NodeName, lock_ignoring_poison};
use replab_pg::classify::Frame;
use replab_pg::psql_traffic::PsqlTraffic;
use replab_pg::sql::waits::cancel_backend;
use replab_pg::startup_message::{CANCEL, ENCRYPTION};
use replab_pg::{Control, Privileges};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _, BufReader, BufWriter};
use tokio::net::TcpStream;
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::sync::{Mutex as AsyncMutex, broadcast, mpsc};
use tokio_util::task::AbortOnDropHandle;

use crate::dial::connect_tcp;
use crate::listener::{ListenAddress, Listener};
use crate::relay_runtime;

const CHUNK_BYTES: usize = 64 << 10;
/// PostgreSQL refuses a longer startup message.
const MAX_STARTUP_BYTES: u32 = 10_000;

/// Finds the lab's connection to a node, which knows the server's current address.
pub type FindControl = Box<dyn Fn() -> Option<Control> + Send + Sync>;

/// One node's address for psql, on the loopback. Dropping it closes all its connections.
#[derive(Debug)]
pub struct PsqlProxy {
    address: SocketAddr,
    _work: AbortOnDropHandle<()>,
}

/// What the connections of a proxy share.
struct Target {
    node: NodeName,
    find_control: FindControl,
    events: mpsc::Sender<(ConnectionId, PsqlEvent)>,
    /// The keys of cancel requests.
    cancels: broadcast::Sender<Vec<u8>>,
}

impl PsqlProxy {
    /// psql has to wait while `events` is full, so that no statement is left out.
    pub fn start(
        node: NodeName,
        find_control: FindControl,
        events: mpsc::Sender<(ConnectionId, PsqlEvent)>,
    ) -> io::Result<Self> {
        let _runtime_guard = relay_runtime()?.enter();
        let mut listener = Listener::bind(ListenAddress::on_loopback((Ipv4Addr::LOCALHOST, 0).into()))?;
        let address = listener.address();
        let target = Arc::new(Target {
            node,
            find_control,
            events,
            cancels: broadcast::Sender::new(1),
        });

        let serve = move |client| {
            let target = Arc::clone(&target);
            // psql reports a failure itself.
            async move { drop(target.serve(client).await) }
        };
        let work = tokio::spawn(async move { listener.accept_forever(serve).await });
        Ok(Self {
            address,
            _work: AbortOnDropHandle::new(work),
        })
    }

    pub fn address(&self) -> SocketAddr {
        self.address
    }
}

impl Target {
    async fn serve(&self, mut client: TcpStream) -> io::Result<()> {
        static NEXT_ID: AtomicU64 = AtomicU64::new(1);

        client.set_nodelay(true)?;
        let (code, parameters) = read_startup_message(&mut client).await?;
        let control = (self.find_control)().ok_or(io::ErrorKind::NotConnected)?;
        let mut server = connect_tcp(control.address()).await?;
        let length = parameters.len() as u32 + 8;
        server
            .write_all(&[&length.to_be_bytes(), &code.to_be_bytes(), &parameters[..]].concat())
            .await?;
        if code == CANCEL {
            let _ = self.cancels.send(parameters);
            // psql waits until the server has closed this connection.
            return server.read_u8().await.map(drop);
        }

        let (from_client, to_client) = client.split();
        let (from_server, to_server) = server.split();
        let connection = Connection {
            id: NEXT_ID.fetch_add(1, Ordering::Relaxed),
            target: self,
            control,
            traffic: Mutex::new(PsqlTraffic::new(self.node.clone(), &parameters)),
            to_client: AsyncMutex::new(to_client),
        };
        let ended = tokio::select! {
            ended = connection.forward_requests(from_client, to_server) => ended,
            ended = connection.forward_responses(from_server) => ended,
        };

        let events = lock_ignoring_poison(&connection.traffic).on_closed();
        connection.report(events).await;
        ended
    }
}

/// Returns its code and the rest. Encryption is declined, because it would hide the statements.
async fn read_startup_message(client: &mut TcpStream) -> io::Result<(u32, Vec<u8>)> {
    loop {
        let length = client.read_u32().await?;
        let code = client.read_u32().await?;
        if !(8..=MAX_STARTUP_BYTES).contains(&length) {
            return Err(io::ErrorKind::InvalidData.into());
        }

        let parameters = read_body(client, length - 8).await?;
        if !ENCRYPTION.contains(&code) {
            return Ok((code, parameters));
        }
        client.write_u8(b'N').await?;
    }
}

/// The buffer only grows with what arrives, whatever length was announced.
async fn read_body(from: &mut (impl AsyncRead + Unpin), length: u32) -> io::Result<Vec<u8>> {
    let mut body = Vec::new();
    from.take(length.into()).read_to_end(&mut body).await?;
    if body.len() < length as usize {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(body)
}

struct Connection<'a> {
    id: ConnectionId,
    target: &'a Target,
    control: Control,
    traffic: Mutex<PsqlTraffic>,
    to_client: AsyncMutex<WriteHalf<'a>>,
}

impl Connection<'_> {
    async fn forward_requests(&self, from_client: ReadHalf<'_>, to_server: WriteHalf<'_>) -> io::Result<()> {
        let mut from_client = BufReader::with_capacity(CHUNK_BYTES, from_client);
        let mut to_server = BufWriter::with_capacity(CHUNK_BYTES, to_server);
        loop {
            let tag = from_client.read_u8().await?;
            let length = from_client.read_u32().await?;
            let body = read_body(&mut from_client, length.saturating_sub(4)).await?;

            let frame = Frame { tag, body: &body };
            let for_superuser = lock_ignoring_poison(&self.traffic).statement_for_superuser(frame);
            let event = lock_ignoring_poison(&self.traffic).on_request(frame);
            self.report(event).await;
            if let Some(text) = for_superuser {
                self.run_as_superuser(&text).await?;
                continue;
            }

            to_server.write_u8(tag).await?;
            to_server.write_u32(length).await?;
            to_server.write_all(&body).await?;
            if from_client.buffer().is_empty() {
                to_server.flush().await?;
            }
        }
    }

    async fn forward_responses(&self, mut from_server: ReadHalf<'_>) -> io::Result<()> {
        let mut buffer = vec![0; CHUNK_BYTES];
        while let count @ 1.. = from_server.read(&mut buffer).await? {
            self.respond(&buffer[..count]).await?;
        }
        Ok(())
    }

    /// The events come first, because psql may close the connection as soon as it has its answer.
    async fn respond(&self, bytes: &[u8]) -> io::Result<()> {
        let mut to_client = self.to_client.lock().await;
        let events = lock_ignoring_poison(&self.traffic).on_response(bytes);
        self.report(events).await;
        to_client.write_all(bytes).await
    }

    async fn run_as_superuser(&self, text: &str) -> io::Result<()> {
        let mut cancels = self.target.cancels.subscribe();
        let opened = self.control.open_console(Privileges::Owner, Duration::ZERO).await;
        let mut console = opened.map_err(io::Error::other)?;

        let cancel = cancel_backend(console.pid());
        let pass_on_cancels = async {
            loop {
                let key = cancels.recv().await;
                if key.is_ok_and(|key| key == lock_ignoring_poison(&self.traffic).cancel_key()) {
                    let _ = self.control.execute(&cancel).await;
                }
            }
        };
        let answer = tokio::select! {
            answer = console.run_verbatim(text) => answer.map_err(io::Error::other)?,
            never = pass_on_cancels => never,
        };

        console.close().await;
        self.respond(&answer).await
    }

    async fn report(&self, events: impl IntoIterator<Item = PsqlEvent>) {
        for event in events {
            // An error means that the lab is ending.
            let _ = self.target.events.send((self.id, event)).await;
        }
    }
}
