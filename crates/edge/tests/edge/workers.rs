//! Decompression and large listings run on worker threads. Each request has a time limit for decompression.

use std::io::Read;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::thread::{self, ThreadId};
use std::time::Duration;

use bytes::Bytes;
use edge::limits::DECOMPRESSION_TIME_MAX;
use edge::{Edge, EdgeOptions, KafkaPort};
use environment::{BoxFuture, Clock, Environment, Instant};
use kafka::batch;
use kafka::limits::GZIP_MEMBERS_MAX;
use kafka::messages::Produce;
use machine::kafka::{Code, Record, State, Topic};
use machine::{Decision, LEVEL_MAX, Offset};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::broker::Groups;
use crate::fake::{Fake, ME};
use crate::{serve, serve_in, serve_with};

const TRANSFER: &str = "/v1/apps/ledger/commands/transfer";

/// On every thread but the test's, which runs the network tasks, time advances by `step` with each reading.
struct SlowWorkers {
    real: Arc<dyn Clock>,
    network_thread: ThreadId,
    step: Duration,
    readings: AtomicU32,
}

impl Clock for SlowWorkers {
    fn now(&self) -> Instant {
        if thread::current().id() == self.network_thread {
            return self.real.now();
        }
        Instant(self.step * self.readings.fetch_add(1, Ordering::Relaxed))
    }

    fn wall_ms(&self) -> u64 {
        self.real.wall_ms()
    }

    fn sleep_until(&self, deadline: Instant) -> BoxFuture<'static, ()> {
        self.real.sleep_until(deadline)
    }
}

fn with_slow_workers(step: Duration) -> Environment {
    let real = environment::real::environment();
    let clock = Arc::new(SlowWorkers {
        real: real.clock.clone(),
        network_thread: thread::current().id(),
        step,
        readings: AtomicU32::new(0),
    });
    Environment { clock, ..real }
}

fn gzip(plain: &[u8]) -> Vec<u8> {
    let (mut encoder, mut packed) = (
        flate2::read::GzEncoder::new(plain, flate2::Compression::none()),
        Vec::new(),
    );
    encoder.read_to_end(&mut packed).unwrap();
    packed
}

#[tokio::test]
async fn http_decompression_has_a_time_limit() {
    // Long enough for one check of the time.
    let body = gzip(format!("{{}}{}", " ".repeat(6000)).as_bytes());
    let just_within = DECOMPRESSION_TIME_MAX - Duration::from_millis(1);
    for (step, status) in [(just_within, 200), (DECOMPRESSION_TIME_MAX, 503)] {
        let served = serve_in(with_slow_workers(step), Fake::leading(), EdgeOptions::default()).await;
        assert_eq!(served.http.call("POST", TRANSFER, &[], &body).await.status, status);
    }
}

#[tokio::test]
async fn excess_gzip_members_and_encodings_are_rejected() {
    let served = serve(Fake::leading()).await;
    let body = [gzip(b"{}"), gzip(b"").repeat(GZIP_MEMBERS_MAX)].concat();
    let response = served.http.call("POST", TRANSFER, &[], &body).await;
    assert_eq!(response.problem(), (413, "too_large".into()));
    let twice = [("content-encoding", "gzip"); 2];
    let response = served.http.call("POST", TRANSFER, &twice, &gzip(&gzip(b"{}"))).await;
    assert_eq!(response.problem(), (415, "unsupported_media_type".into()));
}

fn gzip_batch() -> Bytes {
    const HEADER_BYTES: usize = 61;
    const CODEC_AT: usize = 22;
    let plain = batch::encode(&[(Offset(0), Record::default())], None);
    let mut packed = [&plain[..HEADER_BYTES], &gzip(&plain[HEADER_BYTES..])].concat();
    packed[CODEC_AT] = 1;
    batch::sealed(packed)
}

#[tokio::test]
async fn batches_of_a_produce_share_the_time_limit() {
    // A batch takes two steps: one until its check of the time, and one after it.
    let (environment, fake) = (with_slow_workers(DECOMPRESSION_TIME_MAX / 2), Fake::leading());
    let http = environment.network.bind("127.0.0.1:0").await.unwrap();
    let listener = environment.network.bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().to_string();
    fake.change_with(|state| {
        let topic = Topic {
            name: "t".into(),
            partitions: 2,
            ..Topic::default()
        };
        state.catalog.topics.insert("t".into(), topic);
        state.catalog.cluster.level = LEVEL_MAX;
        state.catalog.cluster.members.attributes.entry(ME).or_default().kafka = address.clone();
        state.decisions.push_back(Ok(Decision::Completed(vec![Ok(0)])));
    });
    let port = KafkaPort {
        listener,
        address: address.clone(),
        topics: Arc::new(Groups(State::default)),
        additional: Vec::new(),
    };
    Edge::serve_with(environment.clone(), http, fake, EdgeOptions::default(), Some(port));
    let mut connection = environment.network.connect(&address).await.unwrap();
    let request = Produce {
        acks: -1,
        topics: vec![("t".into(), vec![(0, gzip_batch()), (1, gzip_batch())])],
        ..Produce::default()
    };
    connection.write_all(&kafka::frame(1, &request)).await.unwrap();
    let mut frame = vec![0; connection.read_u32().await.unwrap() as usize];
    connection.read_exact(&mut frame).await.unwrap();
    let (_, response) = kafka::response::<Produce>(frame.into()).unwrap();
    let codes: Vec<Code> = response.topics[0].1.iter().map(|produced| produced.code).collect();
    assert_eq!(codes, [Code::NONE, Code::REQUEST_TIMED_OUT]);
}

#[tokio::test]
async fn groups_are_listed_on_a_worker() {
    let network_thread = thread::current().id();
    let groups = move || {
        assert_ne!(thread::current().id(), network_thread);
        State::default()
    };
    let options = EdgeOptions {
        topics: Some(Arc::new(Groups(groups))),
        ..EdgeOptions::default()
    };
    let served = serve_with(Fake::leading(), options).await;
    let topic = Topic {
        name: "Orders".into(),
        partitions: 2000,
        ..Topic::default()
    };
    let consumer = machine::Consumer {
        offset: Offset(0),
        committed: machine::TimeMs(0),
    };
    served.fake.change_with(|state| {
        Arc::make_mut(&mut state.consumers).insert(&topic.stream(7), "shipping", consumer);
        state.catalog.topics.insert(topic.name.clone(), topic.clone());
    });
    let list = served.http.get("/v1/groups?topic=Orders").await.json();
    assert_eq!(list["groups"][0]["partitions"][0]["partition"], 7);
    // With this many partitions, the lag metric is computed on a worker too.
    let metrics = served.http.get("/metrics").await.text();
    assert!(metrics.contains(r#"{kind="topic",stream="Orders",consumer="shipping"} 0"#));
}
