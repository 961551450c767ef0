//! Connects to a server with the driver tokio-postgres.

use std::future::poll_fn;
use std::io::{Error, ErrorKind};
use std::net::SocketAddr;
use std::ops::Deref;
use std::path::Path;

use futures_util::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, UnixStream};
use tokio::sync::broadcast;
use tokio_postgres::error::DbError;
use tokio_postgres::{AsyncMessage, Client, Config, NoTls};
use tokio_util::task::AbortOnDropHandle;

use crate::secret::Secret;

/// PostgreSQL has fewer settings than this that need a restart, and sends a notice for each.
const MAX_UNREAD_NOTICES: usize = 128;

/// A logged-in client. Dropping it ends the connection.
#[derive(Debug)]
pub struct PgConnection {
    /// Drives the connection. It ends at the first error: a call then fails instead of hanging
    /// (docs/development/decisions/05-durability-guarantees.md).
    pub(super) task: AbortOnDropHandle<()>,
    client: Client,
    /// Passes on the server's notices, each before the result of its statement. Without a receiver they are dropped.
    pub(super) notices: broadcast::Sender<Box<DbError>>,
}

/// Why there is no connection.
#[derive(Debug)]
pub enum ConnectError {
    /// Nothing accepts connections there.
    Unreachable(Error),
    /// The server refused the log-in, or ended the connection.
    Refused(tokio_postgres::Error),
}

impl PgConnection {
    /// Connects and logs in. The future is boxed, so that the driver is compiled only in this crate, which is optimised.
    pub fn open<'a>(
        address: SocketAddr,
        login: (&'a str, &'a Secret),
        database: &'a str,
        application: &'a str,
    ) -> BoxFuture<'a, Result<Self, ConnectError>> {
        Box::pin(Self::connect(address, login, database, application))
    }

    /// Like [`Self::open`], through a Unix socket.
    pub(super) async fn open_socket(
        socket: &Path,
        login: (&str, &Secret),
        database: &str,
        application: &str,
    ) -> Result<Self, ConnectError> {
        let stream = UnixStream::connect(socket).await.map_err(ConnectError::Unreachable)?;
        Self::log_in(stream, login, database, application).await
    }

    async fn connect(
        address: SocketAddr,
        login: (&str, &Secret),
        database: &str,
        application: &str,
    ) -> Result<Self, ConnectError> {
        let stream = TcpStream::connect(address).await.map_err(ConnectError::Unreachable)?;
        // This fails only where the other side has closed the connection.
        stream
            .set_nodelay(true)
            .map_err(|_| ConnectError::Unreachable(ErrorKind::ConnectionReset.into()))?;
        Self::log_in(stream, login, database, application).await
    }

    async fn log_in(
        stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
        (user, password): (&str, &Secret),
        database: &str,
        application: &str,
    ) -> Result<Self, ConnectError> {
        let mut config = Config::new();
        config
            .user(user)
            .password(password.reveal())
            .dbname(database)
            .application_name(application);

        let (client, mut connection) = config.connect_raw(stream, NoTls).await.map_err(ConnectError::Refused)?;
        let notices = broadcast::Sender::new(MAX_UNREAD_NOTICES);
        let sender = notices.clone();
        let task = tokio::spawn(async move {
            while let Some(message) = poll_fn(|context| connection.poll_message(context)).await {
                match message {
                    Ok(AsyncMessage::Notice(notice)) => drop(sender.send(Box::new(notice))),
                    Ok(_) => {}
                    Err(error) => return tracing::debug!(%error, "a connection ended"),
                }
            }
        });

        Ok(Self {
            task: AbortOnDropHandle::new(task),
            client,
            notices,
        })
    }
}

impl Deref for PgConnection {
    type Target = Client;

    fn deref(&self) -> &Client {
        &self.client
    }
}
