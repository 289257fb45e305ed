//! Tests of the Kafka port.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use edge::{Edge, EdgeOptions, KafkaPort};
use environment::Stream;
use kafka::messages::{Acl, AclEntry, AclResource, CreateAcls};
use machine::kafka::{Aborted, Code, Group, Member, Operation, State, Transaction};
use machine::{
    Body, ChangeId, ClusterId, Decision, Fence, Fetched, Index, LEVEL_MAX, NodeId, Offset, Pending, ReadError, Serving,
    TimeMs, Topics,
};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::fake::{Fake, ME};

/// A cluster without topics, whose groups come from a function.
pub struct Groups<F>(pub F);

impl<F: Fn() -> State + Send + Sync> Topics for Groups<F> {
    fn state(&self) -> (Index, State) {
        (Index(10), self.0())
    }

    fn unresponsive_members(&self) -> BTreeSet<NodeId> {
        BTreeSet::new()
    }

    fn extent(&self, _: &str) -> Range<Offset> {
        Offset(0)..Offset(0)
    }

    fn near(&self, _: &str, _: TimeMs) -> Offset {
        Offset(0)
    }

    fn bytes_from(&self, _: &str, _: Offset) -> u64 {
        0
    }

    fn aborted(&self, _: String, _: Range<Offset>) -> Pending<'_, Result<Vec<Aborted>, ReadError>> {
        Box::pin(async { Ok(Vec::new()) })
    }

    fn producers(
        &self,
        _: machine::kafka::ProducerQuery,
    ) -> Pending<'_, Result<machine::kafka::ProducerPage, ReadError>> {
        Box::pin(async { Ok((Vec::new(), None)) })
    }

    fn transactions(&self, _: String, _: usize) -> Pending<'_, Result<Vec<(String, Transaction)>, ReadError>> {
        Box::pin(async { Ok(Vec::new()) })
    }

    fn fetch(&self, stream: String, _: Offset, _: usize) -> Pending<'_, Result<Fetched, ReadError>> {
        Box::pin(async { Err(ReadError::UnknownStream(stream)) })
    }
}

/// Serves Kafka's protocol in front of `fake`, and returns a connection to that port.
async fn connect(fake: &Arc<Fake>, groups: impl Fn() -> State + Send + Sync + 'static) -> Box<dyn Stream> {
    let environment = environment::real::environment();
    let http = environment.network.bind("127.0.0.1:0").await.unwrap();
    let listener = environment.network.bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().to_string();
    fake.change_with(|state| {
        state.catalog.cluster.level = LEVEL_MAX;
        state.catalog.cluster.members.attributes.entry(ME).or_default().kafka = address.clone();
    });
    let port = KafkaPort {
        listener,
        address: address.clone(),
        topics: Arc::new(Groups(groups)),
        additional: Vec::new(),
    };
    Edge::serve_with(
        environment.clone(),
        http,
        fake.clone(),
        EdgeOptions::default(),
        Some(port),
    );
    environment.network.connect(&address).await.unwrap()
}

/// Allows a user to read a topic, and returns the response's error code.
async fn create_acl(connection: &mut Box<dyn Stream>) -> Code {
    let (topic, literal, read, allow) = (2, 3, 3, 3);
    let acl = Acl {
        resource: AclResource {
            kind: topic,
            name: Some("orders".into()),
            pattern: literal,
        },
        entry: AclEntry {
            principal: Some("User:ada".into()),
            host: Some("*".into()),
            operation: read,
            permission: allow,
        },
    };
    let request = kafka::frame(0, &CreateAcls { acls: vec![acl] });
    connection.write_all(&request).await.unwrap();
    let mut response = vec![0; connection.read_u32().await.unwrap() as usize];
    connection.read_exact(&mut response).await.unwrap();
    kafka::response::<CreateAcls>(response.into()).unwrap().1.outcomes[0].code
}

#[tokio::test]
async fn fenced_cluster_rejects_acl_changes() {
    let fake = Fake::leading();
    let mut connection = connect(&fake, State::default).await;
    assert_eq!(create_acl(&mut connection).await, Code::NONE);
    let fence = Fence {
        index: Index(11),
        to: ClusterId(2),
        change: ChangeId(7),
        addresses: Vec::new(),
        until: TimeMs(0),
    };
    fake.change_with(|state| state.catalog.cluster.service.serving = Serving::Fenced { fence });
    assert_eq!(create_acl(&mut connection).await, Code::NOT_CONTROLLER);
    assert_eq!(fake.state.lock().bodies.len(), 1);
}

#[tokio::test]
async fn acl_change_racing_a_fence_is_not_acknowledged() {
    let fake = Fake::leading();
    let mut connection = connect(&fake, State::default).await;
    let index = Index(12);
    fake.change_with(|state| state.decisions.push_back(Ok(Decision::Done { index })));
    let apply_fence = async {
        fake.until(|state| !state.bodies.is_empty()).await;
        fake.change_with(|state| {
            state.catalog.cluster.service.fences += 1;
            state.applied = index;
        });
    };
    let (code, ()) = tokio::join!(create_acl(&mut connection), apply_fence);
    assert_eq!(code, Code::REQUEST_TIMED_OUT);
}

#[tokio::test]
async fn coordinator_catches_up_before_evicting() {
    let fake = Fake::leading();
    // The first confirmation starts the coordinator's term. The node has caught up again only after the last one.
    let unconfirmed = Err(ReadError::Unconfirmed("no quorum".into()));
    fake.change_with(|state| state.confirmations = [Ok(Index(10)), unconfirmed, Ok(Index(10))].into());
    let cluster = fake.clone();
    let groups = move || {
        // The member's session timeout is zero, so it is always due for eviction.
        let mut group = Group::default();
        group.members.insert("member".into(), Member::default());
        let lags = !cluster.state.lock().confirmations.is_empty();
        let name = if lags { "stale" } else { "current" };
        let mut state = State::default();
        state.groups.insert(name.into(), Arc::new(group));
        state
    };
    connect(&fake, groups).await;
    fake.until(|state| !state.bodies.is_empty()).await;
    let first = fake.state.lock().bodies.remove(0);
    let Body::Kafka(requests) = first else {
        panic!("{first:?}")
    };
    let operation = &requests[0].operation;
    assert!(
        matches!(operation, Operation::Group { group, .. } if group == "current"),
        "{operation:?}"
    );
}
