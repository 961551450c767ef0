//! A lab brought up as the program does it, without a screen and without a model.

use std::sync::Arc;
use std::time::Instant;

use replab_data::OpId;
use replab_data::action::Action;
use replab_data::event::Event;
use replab_data::nodes::topology::Topology;
use replab_drive::Context;
use replab_pg::TemplateKey;
use replab_runtime::{AnyRuntime, owner};
use tokio::sync::mpsc;

use super::{BenchError, Run, ms};

const INBOX: usize = 4_096;

/// Startup duration, in milliseconds from the request.
#[derive(Clone, Copy, Debug)]
pub struct StartupTimes {
    /// Until the last standby streamed.
    pub streaming: f64,
    /// Until the action completed: every node has been sampled once.
    pub total: f64,
}

/// Brings a lab up as the program does.
pub async fn drive(
    runtime: impl Into<AnyRuntime>,
    key: &TemplateKey,
    topology: &Topology,
) -> Run<(StartupTimes, Arc<Context>)> {
    let (out, mut inbox) = mpsc::channel(INBOX);
    let lab = Arc::new(Context::new(runtime.into(), owner::new_lab_id(), key.clone(), out)?);
    let began = Instant::now();
    let ending = tokio::spawn(async move {
        let mut ended = None;
        let mut streaming = 0.0;
        while let Some(event) = inbox.recv().await {
            match event {
                // A node has no phase any more once all that it must wait for is there: a standby, once it streams.
                Event::Phase(Some(_), text) if text.is_empty() => streaming = ms(began),
                Event::Done(_, outcome) => {
                    ended = Some(outcome.result);
                    break;
                }
                _ => {}
            }
        }

        (ended, streaming, inbox)
    });
    replab_drive::runtime_events::forward_events(&lab);
    replab_drive::execute_and_report_action(Arc::clone(&lab), OpId(1), Action::BringUp(topology.clone())).await;
    let whole = ms(began);
    let (ended, streaming, mut inbox) = ending.await?;

    // Samplers keep reporting until the lab ends.
    tokio::spawn(async move { while inbox.recv().await.is_some() {} });
    ended
        .ok_or("bring-up reported no result")?
        .map_err(|why| BenchError::from(format!("bring-up failed: {why}")))?;
    Ok((
        StartupTimes {
            streaming,
            total: whole,
        },
        lab,
    ))
}
