//! The REST API of one Patroni (its manual, "Patroni REST API").

use std::net::SocketAddr;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hyper::{Method, StatusCode};
use replab_data::escape_control_chars;
use replab_data::patroni::{MemberStatus, SCOPE};
use replab_data::text::clip_chars;
use replab_pg::secret::Secret;
use replab_pg::sql::CONTROL_ROLE;
use serde::Deserialize;
use serde_json::Value;

use super::http::{Request, Response};
use crate::{Failure, Result};

/// A load balancer's check fails after about this time too.
const READ_TIMEOUT: Duration = Duration::from_secs(2);
/// A restart or a switchover is answered when it is done.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(90);

/// The value of the header `Authorization`.
pub(super) fn basic_authorization(user: &str, password: &Secret) -> String {
    format!("Basic {}", STANDARD.encode(format!("{user}:{}", password.reveal())))
}

/// The body of a health check. Patroni leaves out `pending_restart`, `watchdog_failed` and `tags` unless they are set.
#[derive(Deserialize)]
struct HealthCheck {
    role: String,
    state: String,
    patroni: About,
    #[serde(default)]
    pending_restart: bool,
    #[serde(default)]
    watchdog_failed: bool,
    #[serde(default)]
    tags: Tags,
}

#[derive(Deserialize)]
struct About {
    scope: String,
}

#[derive(Default, Deserialize)]
struct Tags {
    /// As the user has written it.
    nofailover: Option<Value>,
    nosync: Option<Value>,
}

#[derive(Debug)]
pub(super) struct Api {
    /// Where it listens. The lab's own requests pass no link.
    pub address: SocketAddr,
    pub password: Secret,
}

impl Api {
    pub(super) async fn get(&self, path: &str) -> Result<Response> {
        let request = Request {
            method: Method::GET,
            path,
            authorization: "",
            body: &Value::Null,
        };
        request.send(self.address, READ_TIMEOUT).await
    }

    /// Sends a request that changes something. Fails with Patroni's answer unless that is a success.
    pub(super) async fn change(&self, method: Method, path: &str, body: &Value) -> Result<Response> {
        let request = Request {
            method,
            path,
            authorization: &basic_authorization(CONTROL_ROLE, &self.password),
            body,
        };
        match request.send(self.address, CHANGE_TIMEOUT).await {
            Ok(response) if response.status.is_success() => Ok(response),
            Ok(response) => Err(Failure::Other(format!("Patroni replied: \"{}\"", response.text()))),
            Err(why) => Err(Failure::Other(format!("Patroni's API can't be reached: {why}"))),
        }
    }

    /// The answer to the check of a load balancer; None if there is none.
    pub(super) async fn status(&self) -> Option<MemberStatus> {
        let response = self.get("/primary").await.ok()?;
        let body: HealthCheck = response.json().ok()?;
        let word = |text: &str| escape_control_chars(&clip_chars(text, 40));
        Some(MemberStatus {
            passes_primary_check: response.status == StatusCode::OK,
            role: word(&body.role),
            state: word(&body.state),
            needs_restart: body.pending_restart,
            has_nofailover_tag: body.tags.nofailover == Some(Value::Bool(true)),
            has_nosync_tag: body.tags.nosync == Some(Value::Bool(true)),
            has_watchdog_failed: body.watchdog_failed,
            other_scope: (body.patroni.scope != SCOPE).then(|| word(&body.patroni.scope)),
        })
    }
}
