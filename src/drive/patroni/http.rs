//! One HTTP request with a JSON body, on a connection of its own.

use std::error::Error;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::client::conn::http1;
use hyper::header::{AUTHORIZATION, HOST};
use hyper::{Method, StatusCode};
use hyper_util::rt::TokioIo;
use replab_data::escape_control_chars;
use replab_data::text::clip_chars;
use replab_pg::overload::timeout;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::net::TcpStream;
use tokio_util::task::AbortOnDropHandle;

use crate::{Failure, Result};

/// Longer answers are an error.
const MAX_BODY_BYTES: usize = 1 << 20;
/// An answer is quoted up to so many characters.
const QUOTED_CHARS: usize = 300;

#[derive(Clone, Debug)]
pub(super) struct Request<'a> {
    pub method: Method,
    pub path: &'a str,
    /// The header's value; empty for none.
    pub authorization: &'a str,
    /// Null for none.
    pub body: &'a Value,
}

#[derive(Debug)]
pub(super) struct Response {
    pub status: StatusCode,
    body: Bytes,
}

impl Response {
    /// The body as JSON. Fails if a field that `T` requires is missing.
    pub(super) fn json<T: DeserializeOwned>(&self) -> Result<T> {
        serde_json::from_slice(&self.body).map_err(|_| Failure::Other(format!("unexpected response: {}", self.text())))
    }

    /// The body, made safe for a terminal.
    pub(super) fn text(&self) -> String {
        escape_control_chars(&clip_chars(String::from_utf8_lossy(&self.body).trim(), QUOTED_CHARS))
    }
}

impl Request<'_> {
    /// Fails unless a whole answer arrives within `limit`.
    pub(super) async fn send(&self, address: SocketAddr, limit: Duration) -> Result<Response> {
        match timeout(limit, self.exchange(address)).await {
            Ok(response) => response.map_err(|error| Failure::Other(error.to_string())),
            Err(_) => Err(Failure::Other(format!("no answer within {} s", limit.as_secs_f32()))),
        }
    }

    async fn exchange(&self, address: SocketAddr) -> Result<Response, Box<dyn Error + Send + Sync>> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
        let _connection = AbortOnDropHandle::new(tokio::spawn(connection));

        let mut request = hyper::Request::builder().method(&self.method).uri(self.path);
        request = request.header(HOST, address.to_string());
        if !self.authorization.is_empty() {
            request = request.header(AUTHORIZATION, self.authorization);
        }
        let body = if self.body.is_null() {
            String::new()
        } else {
            self.body.to_string()
        };

        let response = sender.send_request(request.body(Full::new(Bytes::from(body)))?).await?;
        let status = response.status();
        let body = Limited::new(response.into_body(), MAX_BODY_BYTES).collect().await?;
        Ok(Response {
            status,
            body: body.to_bytes(),
        })
    }
}
