//! Logs in like one of the lab's clients, and checks that it couldn't write. It writes nothing, because the node's data
//! may be evidence. The model leaves out the nodes that the clients can't reach.

use replab_data::NodeName;
use replab_data::experiment::FailureKind;
use replab_pg::sql::{DATABASE, WRITER_ROLE, repair_check as sql};

use super::test_session::TestSession;
use super::{TestResult, control_of, refusal};
use crate::Context;

pub(super) async fn run(lab: &Context, nodes: &[NodeName]) -> TestResult {
    for node in nodes {
        let login = TestSession::log_in(lab, node, (WRITER_ROLE, &lab.passwords.writer), DATABASE).await;
        let Ok(mut session) = login else {
            // A failed login only counts as a refusal if the server is answering the lab.
            control_of(lab, node)?.is_in_recovery().await?;
            continue;
        };
        if session.values(sql::CAN_WRITE).await? == ["t"] {
            let text = format!("a client that still had {node}'s address could write there");
            return Err(refusal(FailureKind::NotFenced, text));
        }
    }
    Ok(())
}
