//! Sidecar relays: a lab that uses them, and the baseline for their stream, an echo over the engine's attach stream.

use std::pin::pin;
use std::time::{Duration, Instant};

use bollard::Docker;
use bollard::container::{AttachContainerResults, LogOutput};
use bollard::models::ContainerCreateBody;
use bollard::query_parameters::{AttachContainerOptionsBuilder, CreateContainerOptions};
use futures_util::StreamExt as _;
use replab_drive::Context;
use replab_pg::sql::{CONTROL_ROLE, DATABASE};
use replab_runtime::docker::{DockerRuntime, Engine, Image, RelayMode};
use replab_runtime::owner;
use tokio::io::AsyncWriteExt as _;

use super::{BenchError, Run, program};

const SPAN: Duration = Duration::from_secs(1);
/// Approximate wire size of a short statement.
const MESSAGE: usize = 64;
const CHUNK_BYTES: usize = 64 * 1024;
/// 200 MB.
const LONG: &str = "COPY (SELECT repeat('x', 8000) FROM generate_series(1, 25000)) TO STDOUT";

/// The runtime of a lab that has not started yet, with the given relay placement.
pub async fn runtime(engine: &Engine, image: &Image, relays: RelayMode) -> Run<DockerRuntime> {
    let runtime = DockerRuntime::new(
        owner::this_process_as_owner(owner::new_lab_id()),
        engine.clone(),
        image.clone(),
    );
    let runtime = runtime.with_relay_mode(relays).with_relay_program(program()?);
    runtime.check_connectivity(true).await?;
    Ok(runtime)
}

/// A container that sends back what it gets.
pub struct Echo(AttachContainerResults);

impl Echo {
    pub async fn start(engine: &Engine, image: &Image) -> Run<Self> {
        let docker = Docker::connect_with_unix(&engine.socket().to_string_lossy(), 60, bollard::API_DEFAULT_VERSION)?;
        let docker = docker.negotiate_version().await?;
        let body = ContainerCreateBody {
            image: Some(image.id.clone()),
            entrypoint: Some(vec!["cat".to_owned()]),
            labels: Some(
                owner::to_labels(&owner::this_process_as_owner(owner::new_lab_id()))
                    .into_iter()
                    .collect(),
            ),
            open_stdin: Some(true),
            stdin_once: Some(true),
            attach_stdin: Some(true),
            attach_stdout: Some(true),
            ..ContainerCreateBody::default()
        };
        let id = docker.create_container(None::<CreateContainerOptions>, body).await?.id;
        let options = AttachContainerOptionsBuilder::new()
            .stdin(true)
            .stdout(true)
            .stream(true)
            .build();
        let attached = docker.attach_container(&id, Some(options)).await?;
        docker.start_container(&id, None).await?;
        Ok(Self(attached))
    }

    /// Microseconds between messages, with `clients` messages in flight.
    pub async fn message_interval(&mut self, clients: u32) -> Run<f64> {
        let began = Instant::now();
        let mut turns = 0_u32;
        for _ in 0..clients {
            self.0.input.write_all(&[b'x'; MESSAGE]).await?;
        }

        let mut back = 0;
        while began.elapsed() < SPAN {
            let Some(Ok(LogOutput::StdOut { message })) = self.0.output.next().await else {
                return Err(BenchError::from("the echo has ended"));
            };
            back += message.len();
            while back >= MESSAGE {
                back -= MESSAGE;
                turns += 1;
                self.0.input.write_all(&[b'x'; MESSAGE]).await?;
            }
        }

        // Drain messages in flight before the next round.
        let mut left = clients as usize * MESSAGE - back;
        while left > 0 {
            let Some(Ok(part)) = self.0.output.next().await else {
                return Err(BenchError::from("the echo has ended"));
            };
            left = left.saturating_sub(part.as_ref().len());
        }

        Ok(began.elapsed().as_secs_f64() * 1e6 / f64::from(turns))
    }
}

impl Echo {
    /// Megabytes a second that come back, where there is always more to send.
    pub async fn throughput(&mut self) -> Run<f64> {
        let Self(AttachContainerResults { input, output }) = self;
        let began = Instant::now();
        let piece = vec![b'x'; CHUNK_BYTES];
        let sending = async {
            let mut sent = 0;
            while began.elapsed() < SPAN {
                input.write_all(&piece).await?;
                sent += CHUNK_BYTES;
            }
            Ok::<_, BenchError>(sent)
        };

        let receiving = async {
            let mut back = 0;
            while began.elapsed() < SPAN {
                let Some(Ok(part)) = output.next().await else {
                    return Err(BenchError::from("the echo has ended"));
                };
                back += part.as_ref().len();
            }
            Ok(back)
        };
        let (sent, mut back) = tokio::try_join!(sending, receiving)?;
        let volume = back as f64 / began.elapsed().as_secs_f64() / 1e6;

        // The rest comes before the next turn.
        while back < sent {
            let Some(Ok(part)) = output.next().await else {
                return Err(BenchError::from("the echo has ended"));
            };
            back += part.as_ref().len();
        }
        Ok(volume)
    }
}

/// Megabytes a second of one long answer.
pub async fn result_throughput(lab: &Context, port: u16) -> Run<f64> {
    let client = client(lab, port).await?;
    let began = Instant::now();
    let mut came = 0;
    let mut rows = pin!(client.copy_out(LONG).await?);
    while let Some(part) = rows.next().await {
        came += part?.len();
    }
    Ok(came as f64 / began.elapsed().as_secs_f64() / 1e6)
}

async fn client(lab: &Context, port: u16) -> Run<tokio_postgres::Client> {
    let mut config = tokio_postgres::Config::new();
    config
        .host("127.0.0.1")
        .port(port)
        .user(CONTROL_ROLE)
        .dbname(DATABASE)
        .password(lab.passwords.control.reveal());
    let (client, connection) = config.connect(tokio_postgres::NoTls).await?;
    tokio::spawn(connection);
    Ok(client)
}

/// Microseconds from one empty query to the next, by this many clients of the primary.
pub async fn queries(lab: &Context, port: u16, clients: u32) -> Run<f64> {
    let one = async || {
        let client = client(lab, port).await?;
        client.batch_execute(";").await?;
        let began = Instant::now();
        let mut turns = 0_u32;
        while began.elapsed() < SPAN {
            client.batch_execute(";").await?;
            turns += 1;
        }
        Ok::<_, BenchError>(f64::from(turns) / began.elapsed().as_secs_f64())
    };
    let all = futures_util::future::try_join_all((0..clients).map(|_| one())).await?;
    Ok(1e6 / all.iter().sum::<f64>())
}
