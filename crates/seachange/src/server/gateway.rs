//! The backend of a gateway's edge, used instead of a node. It only tracks which cluster is serving and at which
//! addresses.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use client::wire::{Code, ServedBy};
use client::{Admin, Options};
use environment::Environment;
use machine::{
    BatchPage, Body, Catalog, ChangeId, ChangePage, ChangesRequest, ClientStatePage, ClusterId, Commands, Consistency,
    Consumers, Copies, CopyId, CopyListing, Decision, Disks, EventPage, FaultTolerance, Fence, Forwarding, Index,
    Level, NodeId, Offset, Overview, Pending, PlanMembers, Read, ReadError, ReadResponse, Reads, Reply, Request, Role,
    Scanned, Serving, SnapshotListing, StateDigest, Status, StreamStatus, Streams, SubmitError, Term, TimeMs,
    TimedReply,
};
use parking_lot::RwLock;
use tracing::{info, warn};

use crate::cli::connection::explain;
use crate::cli::exit::CliError;

/// Interval for polling which cluster is serving.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Timeout for each polling request.
const POLL_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum length of a chain of takeovers to follow.
const HOPS_MAX: usize = 8;

/// A gateway's view of the serving cluster.
#[derive(Clone)]
pub struct Gateway {
    environment: Environment,
    /// The configured node addresses.
    to: Vec<String>,
    known: Arc<RwLock<State>>,
}

#[derive(Default)]
struct State {
    catalog: Arc<Catalog>,
    /// The error from the last poll, if it failed.
    last_error: Option<String>,
}

impl Gateway {
    /// Discovers the serving cluster.
    ///
    /// # Errors
    /// No node responded, or the gateway's credentials were rejected.
    pub async fn find(to: &[String], environment: &Environment) -> anyhow::Result<Gateway> {
        let gateway = Gateway {
            environment: environment.clone(),
            to: to.to_vec(),
            known: Arc::default(),
        };
        gateway.refresh().await.map_err(|error| match error.code() {
            Code::Unauthenticated | Code::PermissionDenied => CliError {
                remedy: "Start the gateway with its own credential (--certificate or --token-file), and give that principal a role: \
                         seachange role give gateway NAME".to_owned(),
                ..explain(error)
            },
            _ => explain(error),
        })?;
        Ok(gateway)
    }

    /// Polls for the serving cluster forever.
    pub async fn follow(self) {
        loop {
            self.environment.sleep(POLL_INTERVAL).await;
            let failure = self.refresh().await.err().map(|error| error.to_string());
            let mut known = self.known.write();
            match (&failure, &known.last_error) {
                (Some(reason), None) => warn!(reason, "no cluster is responding; requests are held until one does"),
                (None, Some(_)) => info!("the cluster is responding again"),
                (Some(_), Some(_)) | (None, None) => {}
            }
            known.last_error = failure;
        }
    }

    async fn refresh(&self) -> Result<(), client::Error> {
        let known = self.catalog();
        let mut addresses = self.to.clone();
        // The configured nodes may no longer exist.
        let successor = known.cluster.service.successor();
        addresses.extend(successor.into_iter().flat_map(|fence| fence.addresses.clone()));
        for _ in 0..HOPS_MAX {
            let options = Options::new(addresses.clone()).named("gateway").deadline(POLL_TIMEOUT);
            let admin = Admin::new(self.environment.clone(), options)?;
            // A cluster without a leader cannot report a handover. The gateway then waits for that cluster.
            if let Ok(record) = admin.handover().await
                && record.served_by == ServedBy::Another
            {
                addresses = record.addresses;
                continue;
            }
            let status = admin.status().await?;
            let leader = status.leader_http;
            let members = status.members.into_iter().map(|member| member.http_address);
            let others: Vec<String> = members.filter(|address| Some(address) != leader.as_ref()).collect();
            let cluster = u64::from_str_radix(&status.cluster, 16);
            let cluster = cluster
                .map_err(|_| client::Error::Unavailable(format!("{:?} is not a valid cluster id", status.cluster)))?;
            self.route_to(ClusterId(cluster), leader.into_iter().chain(others).collect());
            return Ok(());
        }
        let reason = "cannot find the serving cluster: each cluster redirects to another one".to_owned();
        Err(client::Error::Unavailable(reason))
    }

    fn route_to(&self, to: ClusterId, addresses: Vec<String>) {
        let fence = Fence {
            index: Index(0),
            to,
            change: ChangeId(0),
            addresses,
            until: TimeMs(0),
        };
        let mut known = self.known.write();
        if known.catalog.cluster.service.successor() != Some(&fence) {
            let mut catalog = Catalog::default();
            catalog.cluster.id = to;
            let index = Index(0);
            catalog.cluster.service.serving = Serving::HandedOver { fence, index };
            known.catalog = Arc::new(catalog);
        }
    }
}

const NOT_HERE: &str = "this is a gateway, which stores no data";

fn reject_read<T: Send + 'static>() -> Pending<'static, Result<T, ReadError>> {
    Box::pin(std::future::ready(Err(ReadError::Unavailable(NOT_HERE.to_owned()))))
}

fn reject_write<T: Send + 'static>() -> Pending<'static, Result<T, SubmitError>> {
    Box::pin(std::future::ready(Err(SubmitError::Unavailable(NOT_HERE.to_owned()))))
}

fn done() -> Pending<'static, ()> {
    Box::pin(std::future::ready(()))
}

impl Commands for Gateway {
    fn submit(&self, _: Request) -> Pending<'_, Result<Reply, SubmitError>> {
        reject_write()
    }
    fn submit_batch<'a>(&'a self, _: &'a [Request]) -> Pending<'a, Result<Vec<Reply>, SubmitError>> {
        reject_write()
    }
    fn submit_in_order(&self, requests: Vec<Request>) -> Vec<Pending<'_, Result<Reply, SubmitError>>> {
        requests.iter().map(|_| -> Pending<'_, _> { reject_write() }).collect()
    }
    fn propose(&self, _: Body) -> Pending<'_, Result<Decision, SubmitError>> {
        reject_write()
    }
}

impl Forwarding for Gateway {
    fn submit_to<'a>(&'a self, _: NodeId, _: &'a Request) -> Pending<'a, Result<Reply, SubmitError>> {
        reject_write()
    }
    fn submit_timed_to<'a>(&'a self, _: NodeId, _: &'a Request) -> Pending<'a, Result<TimedReply, SubmitError>> {
        reject_write()
    }
    fn submit_in_order_to(&self, _: NodeId, requests: Vec<Request>) -> Vec<Pending<'_, Result<Reply, SubmitError>>> {
        self.submit_in_order(requests)
    }
    fn propose_to<'a>(&'a self, _: NodeId, _: &'a Body) -> Pending<'a, Result<Decision, SubmitError>> {
        reject_write()
    }
}

impl Reads for Gateway {
    fn read(&self, _: Read, _: Consistency) -> Pending<'_, Result<ReadResponse, ReadError>> {
        reject_read()
    }
    fn client_state(&self, _: Bytes) -> Pending<'_, Result<ClientStatePage, ReadError>> {
        reject_read()
    }
    fn read_index(&self) -> Pending<'_, Result<Index, ReadError>> {
        let failure = self.known.read().last_error.clone();
        let index = failure.map_or(Ok(Index(0)), |reason| Err(ReadError::Unavailable(reason)));
        Box::pin(std::future::ready(index))
    }
    fn fresh(&self) -> Pending<'_, Result<Index, ReadError>> {
        self.read_index()
    }
}

impl Streams for Gateway {
    fn events(&self, _: String, _: Offset, _: usize, _: Option<u16>) -> Pending<'_, Result<EventPage, ReadError>> {
        reject_read()
    }
    fn event_batches(&self, _: String, _: Range<Offset>, _: usize) -> Pending<'_, Result<BatchPage, ReadError>> {
        reject_read()
    }
    fn changes(&self, _: ChangesRequest) -> Pending<'_, Result<ChangePage, ReadError>> {
        reject_read()
    }
    fn events_beyond(&self, _: String, _: Offset) -> Pending<'_, ()> {
        Box::pin(std::future::pending())
    }
    fn streams(&self) -> BTreeMap<String, StreamStatus> {
        BTreeMap::new()
    }
    fn consumers(&self) -> Arc<Consumers> {
        Arc::default()
    }
}

impl Overview for Gateway {
    fn status(&self) -> Status {
        let known = self.known.read();
        Status {
            node: NodeId(0),
            cluster: known.catalog.cluster.id,
            role: Role::Follower,
            term: Term(0),
            // This id is a placeholder. The serving cluster tracks its real leader.
            leader: known.last_error.is_none().then_some(NodeId(0)),
            last: Index(0),
            committed: Index(0),
            applied: Index(0),
            digest: StateDigest::default(),
            refuses: None,
            clock_off_ms: 0,
            level: Level(0),
            members: Vec::new(),
            parked: None,
            problems: Vec::new(),
            log_ahead_ms: 0,
            elections: 0,
        }
    }
    fn readiness(&self) -> Pending<'_, Result<(), String>> {
        Box::pin(std::future::ready(Ok(())))
    }
    fn catalog(&self) -> Arc<Catalog> {
        self.known.read().catalog.clone()
    }
    fn fault_tolerance(&self, _: Option<PlanMembers>) -> Pending<'_, Result<FaultTolerance, SubmitError>> {
        reject_write()
    }
    fn applied(&self, _: Index) -> Pending<'_, ()> {
        done()
    }
    fn decided(&self) -> Pending<'_, ()> {
        done()
    }
    fn handed_over(&self) -> Pending<'_, ()> {
        done()
    }
    fn leader_known(&self, _: Option<NodeId>) -> Pending<'_, ()> {
        done()
    }
}

impl Disks for Gateway {
    fn snapshot(&self) -> Pending<'_, Result<SnapshotListing, ReadError>> {
        reject_read()
    }
    fn snapshot_chunk(&self, _: Index, _: String, _: u64) -> Pending<'_, Result<Bytes, ReadError>> {
        reject_read()
    }
    fn scan_disk(&self) -> Pending<'_, Result<Scanned, ReadError>> {
        reject_read()
    }
}

impl Copies for Gateway {
    fn begin_copy(&self) -> Pending<'_, Result<CopyListing, ReadError>> {
        reject_read()
    }
    fn copy_snapshot(&self, _: CopyId, _: Index, _: u64) -> Pending<'_, Result<Bytes, ReadError>> {
        reject_read()
    }
    fn copy_entries(&self, _: CopyId, _: Index) -> Pending<'_, Result<Bytes, ReadError>> {
        reject_read()
    }
    fn end_copy(&self, _: CopyId) {}
}
