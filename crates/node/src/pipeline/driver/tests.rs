//! White-box tests of a single-node cluster.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use environment::{real, timeout};
use machine::log::codec::Codec;
use machine::{
    ATOMIC_BATCH_COMMANDS_MAX, Body, Commands, Entry, Index, Outcome, Overview, PackedRequests, Reply, Request, Status,
    SubmitError, Term, TimeMs, limits as log_limits,
};
use store::state::{DiskBackend, DiskOptions};

use super::{Admission, Event, LeaderTerm, Submission, pack};
use crate::limits::{REQUESTS_WAITING_BYTES_MAX, REQUESTS_WAITING_MAX};
use crate::raft::entry_of;
use crate::service::handle::Handle;
use crate::{Config, Node};

const TIMEOUT: Duration = Duration::from_secs(60);

fn request(payload: usize) -> Request {
    Request {
        caller: None,
        request_key: None,
        idempotency_key: None,
        application: "nobody".into(),
        command: "x".into(),
        version: 1,
        payload: payload.to_string().into(),
    }
}

fn of(term: Term) -> LeaderTerm {
    LeaderTerm {
        term,
        ..LeaderTerm::default()
    }
}

async fn until(handle: &Handle, met: impl Fn(&Status) -> bool) {
    let environment = real::environment();
    let waited = timeout(&environment, TIMEOUT, async {
        while !met(&handle.status()) {
            environment.sleep(Duration::from_millis(5)).await;
        }
    });
    waited.await.expect("the condition is met before the timeout");
}

async fn submit_in(handle: &Handle, leader_term: Term, request: &Request) -> Result<Reply, SubmitError> {
    let packed = PackedRequests::from(std::slice::from_ref(request));
    let period = handle.group.period(leader_term, 0);
    let (submission, replies) = handle.admission.admit(packed, period, None).unwrap();
    handle.events.send(Event::Submit(submission)).ok().unwrap();
    let replies = replies.await.unwrap().map_err(|failed| failed.error);
    replies.map(|mut replies| replies.remove(0))
}

async fn start(directory: &Path) -> Node {
    let environment = real::environment();
    let listener = environment.network.bind("127.0.0.1:0").await.unwrap();
    let config = Config {
        kafka_address: String::new(),
        name: "a".to_owned(),
        data: directory.join("a"),
        peer_address: listener.local_addr().to_string(),
        http_address: "127.0.0.1:1".to_owned(),
        join: Vec::new(),
        bootstrap: false,
        founding_check: None,
        backup: None,
        tiering: None,
        endpoints: Default::default(),
        module_cache_bytes: 0,
        buffers: Default::default(),
        report_wait: None,
        zone: String::new(),
        named: false,
        learner: false,
        standby: false,
        registry: host::Registry::new(Vec::new()),
        level_max: machine::LEVEL_MAX,
        log: store::log::LogOptions {
            segment_bytes: 8 << 20,
            ..Default::default()
        },
        state: Default::default(),
        streams: Default::default(),
        maintenance: Default::default(),
        retention: Default::default(),
    };
    let backend = |directory: &Path| {
        let backend = DiskBackend::open(directory, DiskOptions::default())?;
        Ok(Arc::new(backend) as Arc<dyn store::state::Backend>)
    };
    let node = Node::start(config, environment, backend, listener).await.unwrap();
    // The leader is known slightly before it can accept requests in its term.
    until(&node.handle, |status| {
        status.level.0 > 0 && status.leader == Some(status.node) && node.handle.group.leader_term().is_some()
    })
    .await;
    node
}

/// Returns the requests in the log, up to and including the entry at `last`. The node appends other entries at any time.
fn logged_requests(handle: &Handle, last: Index) -> Vec<Request> {
    let mut requests = Vec::new();
    for record in handle.log.read(Index(1), last.next(), usize::MAX).unwrap() {
        let entry = entry_of(&record).map(|bytes| Entry::from_bytes(bytes).unwrap());
        if let Some(Body::Requests(batch)) = entry.map(|entry| entry.body) {
            requests.extend(batch);
        }
    }
    requests
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_from_earlier_term_are_rejected() {
    let [before, stale, after] = [1, 2, 3].map(request);
    let directory = tempfile::tempdir().unwrap();
    let node = start(directory.path()).await;
    let first = node.handle.group.leader_term().unwrap();
    let reply = submit_in(&node.handle, first, &before).await.unwrap();
    assert!(
        matches!(reply.outcome, Outcome::Failed(_)),
        "there is no such application"
    );
    node.shutdown().await;

    // The node is the leader again, but a request from the earlier term would be ordered after newer requests.
    let node = start(directory.path()).await;
    let second = node.handle.group.leader_term().unwrap();
    assert!(second > first);
    let late = submit_in(&node.handle, first, &stale).await;
    assert_eq!(late, Err(SubmitError::NotLeader { leader: None }));
    let reply = submit_in(&node.handle, second, &after).await.unwrap();
    assert_eq!(logged_requests(&node.handle, reply.index), [before, after]);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn ordered_requests_are_batched_in_order() {
    let directory = tempfile::tempdir().unwrap();
    let node = start(directory.path()).await;
    let requests = (0..1000).map(request).collect();
    let responses = futures::future::join_all(node.handle.submit_in_order(requests)).await;
    let mut entries: Vec<Index> = responses
        .iter()
        .map(|response| response.as_ref().unwrap().index)
        .collect();
    assert!(entries.is_sorted());
    entries.dedup();
    assert!(entries.len() < 100, "{} entries", entries.len());

    // After one request is rejected, all later requests are rejected too.
    let mut requests: Vec<Request> = (0..3).map(request).collect();
    requests[1].payload = vec![b' '; machine::limits::COMMAND_BYTES_MAX + 1].into();
    let responses = futures::future::join_all(node.handle.submit_in_order(requests)).await;
    assert!(responses[0].is_ok());
    assert!(matches!(responses[1], Err(SubmitError::TooLarge(_))));
    assert_eq!(responses[2], responses[1]);
    node.shutdown().await;
}

#[test]
fn largest_request_fits_in_an_entry() {
    let request = machine::Request {
        caller: None,
        request_key: None,
        idempotency_key: Some(machine::IdempotencyKey {
            session: machine::SessionId(u64::MAX),
            sequence: machine::Sequence(u64::MAX),
            settled: machine::Sequence(u64::MAX),
        }),
        application: "a".repeat(log_limits::NAME_BYTES_MAX),
        command: "c".repeat(log_limits::NAME_BYTES_MAX),
        version: u16::MAX,
        payload: vec![0; log_limits::COMMAND_BYTES_MAX].into(),
    };
    let packed = pack(TimeMs(u64::MAX), [PackedRequests::from(&[request][..])].iter());
    assert!(packed.len() <= log_limits::ENTRY_BYTES_MAX);
}

fn admitted(admission: &Admission, bytes: usize, count: usize) -> (usize, Vec<Submission>) {
    let request = Request {
        payload: vec![0; bytes].into(),
        ..request(0)
    };
    let packed = PackedRequests::from(&[request][..]);
    let admitted: Vec<Submission> = (0..count)
        .map_while(|_| admission.admit(packed.clone(), of(Term(1)), None).ok())
        .map(|(submission, _)| submission)
        .collect();
    (admitted.len(), admitted)
}

#[test]
fn admission_bounds_queue_and_releases_permits() {
    let admission = Admission::new(REQUESTS_WAITING_BYTES_MAX);
    let (count, waiting) = admitted(&admission, 0, REQUESTS_WAITING_MAX + 1);
    assert_eq!(count, REQUESTS_WAITING_MAX);
    drop(waiting);
    assert_eq!(admission.waiting(), (0, 0));
    let (count, waiting) = admitted(&admission, 1 << 20, REQUESTS_WAITING_MAX);
    assert_eq!(count, (REQUESTS_WAITING_BYTES_MAX >> 20) - 1);
    let large = Request {
        payload: vec![0; 1 << 20].into(),
        ..request(0)
    };
    let refused = admission
        .admit(PackedRequests::from(&[large][..]), of(Term(1)), None)
        .err();
    assert!(matches!(refused, Some(SubmitError::Overloaded(_))), "{refused:?}");
    drop(waiting);
    let several: Vec<Request> = (0..3).map(request).collect();
    let (_waiting, _replies) = admission
        .admit(PackedRequests::from(&several[..]), of(Term(1)), None)
        .unwrap();
    assert_eq!(admission.waiting().0, 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn cheap_batch_shares_one_entry() {
    let directory = tempfile::tempdir().unwrap();
    let node = start(directory.path()).await;
    let requests: Vec<Request> = (0..ATOMIC_BATCH_COMMANDS_MAX).map(request).collect();
    let groups = requests
        .chunks(100)
        .map(|requests| node.handle.submit_batch(machine::ConnectionId(1), requests));
    let responses = futures::future::join_all(groups).await;
    for (response, requests) in responses.into_iter().zip(requests.chunks(100)) {
        let replies = response.unwrap();
        assert_eq!(replies.len(), requests.len());
        assert!(replies.iter().all(|reply| reply.index == replies[0].index));
    }
    node.shutdown().await;
}
