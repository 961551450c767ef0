//! Cuts, refusals, delays and throttles.

use std::time::{Duration, Instant};

use replab_data::network::links::DirectionFaults;
use replab_relay::RelayFaults;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

use super::{ANY, QUIET, TIMEOUT, bytes, connection, receives, relay_to, send, slow};

fn is_reset(read: &std::io::Result<usize>) -> bool {
    read.as_ref()
        .is_err_and(|e| e.kind() == std::io::ErrorKind::ConnectionReset)
}

#[lab_test]
async fn a_cut_is_silence_both_ways_with_no_reset() {
    let (relay, mut near, mut far) = connection().await;
    near.write_all(b"before").await.unwrap();
    let mut buffer = [0; 64];
    assert_eq!(far.read(&mut buffer).await.unwrap(), 6);
    relay.set_faults(RelayFaults::cut());
    near.write_all(b"up").await.unwrap();
    far.write_all(b"down").await.unwrap();
    let quiet = Duration::from_millis(150);
    assert!(
        timeout(quiet, far.read(&mut buffer)).await.is_err(),
        "something came through a cut"
    );
    assert!(
        timeout(quiet, near.read(&mut buffer)).await.is_err(),
        "something came back through a cut"
    );
    let mut late = TcpStream::connect(relay.address()).await.unwrap();
    late.write_all(b"hello").await.unwrap();
    assert!(
        timeout(quiet, late.read(&mut buffer)).await.is_err(),
        "a new connection got an answer"
    );
    relay.set_faults(RelayFaults::default());
    assert_eq!(far.read(&mut buffer).await.unwrap(), 2);
    assert_eq!(near.read(&mut buffer).await.unwrap(), 4);
}

#[lab_test]
async fn close_during_a_cut_is_delivered_after_the_heal() {
    let (relay, mut near, far) = connection().await;
    relay.set_faults(RelayFaults::cut());
    drop(far);
    let mut buffer = [0; 8];
    assert!(
        timeout(Duration::from_millis(150), near.read(&mut buffer))
            .await
            .is_err()
    );
    relay.set_faults(RelayFaults::default());
    assert_eq!(near.read(&mut buffer).await.unwrap_or(0), 0);
}

/// Behind a throttle or a cut, a server that was killed would continue sending from the relay.
#[lab_test]
async fn data_in_flight_is_lost_on_hang_up() {
    for lane in [
        DirectionFaults {
            rate: Some(1_000),
            ..DirectionFaults::default()
        },
        DirectionFaults {
            cut: true,
            ..DirectionFaults::default()
        },
    ] {
        let (relay, mut near, mut far) = connection().await;
        relay.set_faults(RelayFaults {
            up: DirectionFaults::default(),
            down: lane,
        });
        far.write_all(&bytes(1, 60_000)).await.unwrap();
        drop(far);
        relay.close_all_connections();

        if lane.cut {
            assert!(
                timeout(QUIET, near.read(&mut [0])).await.is_err(),
                "it was heard of through a cut"
            );
            relay.set_faults(RelayFaults::default());
        }

        let mut got = Vec::new();
        // A reset says the same as an end.
        drop(
            timeout(TIMEOUT, near.read_to_end(&mut got))
                .await
                .expect("it has ended"),
        );
        assert!(got.len() < 1_000, "{} bytes came", got.len());
    }
}

#[lab_test]
async fn one_way_is_cut_and_the_other_carries() {
    for (up, down) in [(true, false), (false, true)] {
        let (relay, mut near, mut far) = connection().await;
        let lane = |cut| DirectionFaults {
            cut,
            ..DirectionFaults::default()
        };
        relay.set_faults(RelayFaults {
            up: lane(up),
            down: lane(down),
        });
        near.write_all(b"u").await.unwrap();
        far.write_all(b"d").await.unwrap();
        assert_eq!(
            (
                receives(&mut far, b'u', !up).await,
                receives(&mut near, b'd', !down).await
            ),
            (!up, !down)
        );

        // A connection needs both directions.
        let mut more = TcpStream::connect(relay.address()).await.unwrap();
        assert!(
            timeout(QUIET, more.read(&mut [0])).await.is_err(),
            "a new connection got an answer"
        );
        assert_eq!(relay.stats().open, 2);
        relay.set_faults(RelayFaults::default());
        assert_eq!(
            (
                receives(&mut far, b'u', up).await,
                receives(&mut near, b'd', down).await
            ),
            (up, down)
        );
    }
}

/// A close is only noticed in a direction that isn't cut.
#[lab_test]
async fn close_propagates_only_in_the_open_direction() {
    let (relay, mut near, far) = connection().await;
    relay.set_faults(RelayFaults {
        up: DirectionFaults {
            cut: true,
            ..DirectionFaults::default()
        },
        down: DirectionFaults::default(),
    });
    drop(far);
    assert_eq!(
        timeout(TIMEOUT, near.read(&mut [0]))
            .await
            .expect("the end comes")
            .unwrap_or(0),
        0
    );
    let (relay, near, mut far) = connection().await;
    relay.set_faults(RelayFaults {
        up: DirectionFaults {
            cut: true,
            ..DirectionFaults::default()
        },
        down: DirectionFaults::default(),
    });
    drop(near);
    assert!(
        timeout(QUIET, far.read(&mut [0])).await.is_err(),
        "the upstream heard of an end through a cut"
    );
}

#[lab_test]
async fn refused_connections_are_reset() {
    let (relay, mut near, mut far) = connection().await;
    let refuse = DirectionFaults {
        refuse: true,
        ..DirectionFaults::default()
    };
    near.write_all(b"x").await.unwrap();
    assert!(receives(&mut far, b'x', true).await);
    relay.set_faults(RelayFaults {
        up: refuse,
        down: DirectionFaults::default(),
    });
    let mut buffer = [0; 8];
    assert!(is_reset(&far.read(&mut buffer).await), "the open connection's upstream");
    assert!(is_reset(&near.read(&mut buffer).await), "the open connection");
    let late = async {
        let mut late = TcpStream::connect(relay.address()).await?;
        late.read(&mut buffer).await
    };
    assert!(is_reset(&late.await), "a new one");

    // Behind a cut it isn't noticed.
    relay.set_faults(RelayFaults {
        up: DirectionFaults { cut: true, ..refuse },
        down: DirectionFaults::default(),
    });
    let mut silent = TcpStream::connect(relay.address()).await.unwrap();
    assert!(timeout(QUIET, silent.read(&mut buffer)).await.is_err());
    relay.set_faults(RelayFaults {
        up: refuse,
        down: DirectionFaults::default(),
    });
    assert!(is_reset(&silent.read(&mut buffer).await));

    // The reset comes before the relay has counted it.
    let counted = async {
        while relay.stats().open > 0 {
            tokio::task::yield_now().await;
        }
        relay.stats().opened
    };
    assert_eq!(timeout(TIMEOUT, counted).await, Ok(3));
}

#[lab_test]
async fn a_connection_expires_so_long_after_it_was_opened() {
    const LIFE: Duration = Duration::from_millis(400);
    let listener = TcpListener::bind(ANY).await.unwrap();
    let (relay, _tx) = relay_to(Some(listener.local_addr().unwrap()));
    let connect = async || {
        let (near, far) = tokio::join!(TcpStream::connect(relay.address()), listener.accept());
        (near.unwrap(), far.unwrap().0)
    };
    let (mut near, mut far) = connect().await;
    let opened = Instant::now();
    let expire = DirectionFaults {
        expires_us: Some(LIFE.as_micros() as u64),
        ..DirectionFaults::default()
    };

    // The reverse direction belongs to connections that the other side opens.
    relay.set_faults(RelayFaults {
        up: DirectionFaults::default(),
        down: expire,
    });
    assert!(timeout(LIFE + QUIET, near.read(&mut [0; 8])).await.is_err());
    relay.set_faults(RelayFaults {
        up: DirectionFaults { cut: true, ..expire },
        down: DirectionFaults::default(),
    });
    assert!(
        timeout(QUIET, near.read(&mut [0; 8])).await.is_err(),
        "behind a cut the peer isn't notified"
    );
    relay.set_faults(RelayFaults {
        up: expire,
        down: DirectionFaults::default(),
    });
    assert!(
        is_reset(&timeout(TIMEOUT, near.read(&mut [0; 8])).await.unwrap()),
        "one that is too old already"
    );
    assert!(
        is_reset(&timeout(TIMEOUT, far.read(&mut [0; 8])).await.unwrap()),
        "its upstream"
    );
    assert!(opened.elapsed() >= LIFE);
    let opened = Instant::now();
    let (mut near, _far) = connect().await;
    assert!(
        is_reset(&timeout(TIMEOUT, near.read(&mut [0; 8])).await.unwrap()),
        "a new one"
    );
    assert!(opened.elapsed() >= LIFE, "it was let in, and lived as long");
}

/// From sending a byte to its arrival, in milliseconds.
async fn latency(from: &mut TcpStream, to: &mut TcpStream) -> u128 {
    let began = Instant::now();
    from.write_all(b"x").await.unwrap();
    to.read_exact(&mut [0]).await.unwrap();
    began.elapsed().as_millis()
}

#[lab_test]
async fn a_delay_adds_latency_and_keeps_the_order() {
    let (relay, mut near, mut far) = connection().await;
    relay.set_faults(RelayFaults {
        up: slow(60, 0),
        down: slow(120, 20),
    });

    // Never less than the delay; a moment in which the machine had other things to do may come on top.
    let mut ups = Vec::new();
    let mut downs = Vec::new();
    for _ in 0..5 {
        ups.push(latency(&mut near, &mut far).await);
        downs.push(latency(&mut far, &mut near).await);
    }

    assert!(ups.iter().all(|ms| *ms >= 60), "{ups:?} ms up");
    assert!(downs.iter().all(|ms| *ms >= 100), "{downs:?} ms down");

    // Three megabytes in hundreds of pieces wait for the delay once. Once for each piece would exceed the timeout.
    relay.set_faults(RelayFaults {
        up: slow(1_000, 0),
        down: slow(120, 20),
    });
    let data = bytes(1, 3_000_000);
    let (near_in, near_out) = near.into_split();
    let sending = tokio::spawn(send(near_out, data.clone(), 5));
    let mut got = vec![0; data.len()];
    timeout(TIMEOUT, far.read_exact(&mut got)).await.unwrap().unwrap();
    assert!(got == data);
    relay.set_faults(RelayFaults {
        up: slow(60, 0),
        down: slow(120, 20),
    });

    // The end comes last, and no earlier than the delay.
    assert_eq!(far.read(&mut [0]).await.unwrap(), 0);
    sending.await.unwrap();
    drop(near_in);
}

#[lab_test]
async fn a_new_connection_takes_a_round_trip_more_as_a_handshake_would() {
    let listener = TcpListener::bind(ANY).await.unwrap();
    let (relay, _) = relay_to(Some(listener.local_addr().unwrap()));
    relay.set_faults(RelayFaults {
        up: slow(60, 0),
        down: slow(120, 0),
    });
    relay.wait_for_faults_applied().await;

    let began = Instant::now();
    let mut near = TcpStream::connect(relay.address()).await.unwrap();
    near.write_all(b"x").await.unwrap();
    let (mut far, _) = timeout(TIMEOUT, listener.accept()).await.unwrap().unwrap();
    assert_eq!(timeout(TIMEOUT, far.read_u8()).await.unwrap().unwrap(), b'x');
    assert!(
        began.elapsed() >= Duration::from_millis(180 + 60),
        "{:?}",
        began.elapsed()
    );
}

#[lab_test]
async fn heal_flushes_delayed_data() {
    let (relay, mut near, mut far) = connection().await;
    relay.set_faults(RelayFaults {
        up: slow(60_000, 0),
        down: DirectionFaults::default(),
    });
    near.write_all(b"abc").await.unwrap();
    assert!(timeout(QUIET, far.read(&mut [0; 3])).await.is_err());
    relay.set_faults(RelayFaults::default());
    let mut got = [0; 3];
    timeout(TIMEOUT, far.read_exact(&mut got))
        .await
        .expect("it comes")
        .unwrap();
    assert_eq!(&got, b"abc");
}

#[lab_test(multi_thread)]
async fn throttle_is_shared_by_all_connections() {
    // A busy machine only lowers the rate. The bench `reactions` checks that it is reached.
    let share = measure_two_throttled_connections().await;
    assert!(share <= 1.1, "{share} of the limit");
}

/// The rate of both together, as a fraction of their relay's limit.
async fn measure_two_throttled_connections() -> f64 {
    const RATE: u64 = 1_000_000;
    let listener = TcpListener::bind(ANY).await.unwrap();
    let (relay, _tx) = relay_to(Some(listener.local_addr().unwrap()));
    relay.set_faults(RelayFaults {
        up: DirectionFaults {
            rate: Some(RATE),
            ..DirectionFaults::default()
        },
        down: DirectionFaults::default(),
    });
    let mut work = tokio::task::JoinSet::new();
    let began = Instant::now();

    for seed in 0..2 {
        let (near, far) = tokio::join!(TcpStream::connect(relay.address()), listener.accept());
        let near = near.unwrap();
        let mut far = far.unwrap().0;
        let (_, out) = near.into_split();
        work.spawn(send(out, bytes(seed, 400_000), seed));
        work.spawn(async move {
            let mut got = Vec::new();
            far.read_to_end(&mut got).await.unwrap();
            assert_eq!(got.len(), 400_000);
        });
    }

    while let Some(done) = work.join_next().await {
        done.unwrap();
    }

    let rate = 800_000.0 / began.elapsed().as_secs_f64();
    rate / RATE as f64
}
