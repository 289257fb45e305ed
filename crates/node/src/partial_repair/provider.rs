//! Serves this node's rows and stream segments to a repair. The caller verifies them.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use environment::channel::oneshot;
use environment::{BoxFuture, Environment, Instant};
use host::Registry;
use machine::log::codec::Codec;
use machine::{Catalog, Stop};
use parking_lot::Mutex;
use store::log::{Identity, Log, LogOptions};
use store::snapshot::{Reader, Snapshots};
use store::state::{Frozen, View};
use store::streams;

use super::messages::{Request, Version};
use super::replay::{Error, Rows, current_security};
use crate::limits::SNAPSHOT_CHUNK_BYTES;
use crate::peer::certificate_mismatch;
use crate::peer::frames::Hello;
use crate::peer::startup_listener::RepairReads;
use crate::replay::overlay_disk::OverlayDisk;
use crate::security::tls;
use crate::state::lifecycle::Lifecycle;
use crate::storage::maintenance::Maintenance;
use crate::storage::repair::RepairContext;

/// The number of checkpoints and snapshots that a repair tries on each member.
pub(super) const BASES: u64 = 3;
/// The time for which an unused version is kept. It retains files and memory.
const IDLE_TIME_MAX: Duration = Duration::from_secs(10);

#[derive(Clone)]
pub struct Provider(Arc<Shared>);

struct Shared {
    environment: Environment,
    registry: Registry,
    lifecycle: Lifecycle,
    node: Node,
    /// The version that was read last, and the time of that read. The lock also allows only one replay at a time.
    cached: Mutex<Option<(Version, Rows, Instant)>>,
}

enum Node {
    Running(Maintenance, Log),
    Stopped(Identity, LogOptions),
}

impl Provider {
    pub fn of_running_node(
        environment: &Environment,
        registry: &Registry,
        maintenance: &Maintenance,
        log: &Log,
    ) -> Provider {
        let node = Node::Running(maintenance.clone(), log.clone());
        Provider::new(environment, registry, maintenance.lifecycle(), node)
    }

    pub(super) fn of_stopped_node(context: &RepairContext<'_>, registry: &Registry) -> Provider {
        let node = Node::Stopped(context.identity, context.log);
        Provider::new(context.environment, registry, context.lifecycle, node)
    }

    /// Returns the service of a node that awaits its repair, and applies the cluster's TLS settings to its connections. A node
    /// with a certificate serves nothing if it cannot read those settings. Blocks.
    pub fn of_waiting_node(context: &RepairContext<'_>, registry: &Registry) -> Option<Arc<dyn RepairReads>> {
        let provider = Provider::of_stopped_node(context, registry);
        let state = context
            .lifecycle
            .state_directory(context.lifecycle.metadata().generation);
        Frozen::has_files(&state).then_some(())?;
        let log = provider.0.log().ok();
        let read = |base| current_security(&provider.0.base(base).ok()?, registry, log.as_ref()?).ok();
        let catalog = (0..BASES).find_map(read);
        match &catalog {
            Some(catalog) => tls::enforce(context.environment, catalog, &mut Default::default()),
            None if context.environment.network.own_certificate().is_some() => return None,
            None => {}
        }
        Some(Arc::new(Waiting {
            provider,
            identity: context.identity,
            catalog,
        }))
    }

    fn new(environment: &Environment, registry: &Registry, lifecycle: &Lifecycle, node: Node) -> Provider {
        Provider(Arc::new(Shared {
            environment: environment.clone(),
            registry: registry.clone(),
            lifecycle: lifecycle.clone(),
            node,
            cached: Mutex::default(),
        }))
    }

    /// Responds to an encoded [`Request`].
    ///
    /// # Errors
    /// Returns a message for the caller.
    pub async fn read(&self, request: Bytes) -> Result<Vec<u8>, String> {
        let request = Request::from_bytes(&request).map_err(|error| error.to_string())?;
        let ((done, response), shared) = (oneshot::channel(), self.0.clone());
        self.0.environment.spawn_worker("repair read", async move {
            let response = Stop::catch_panic(|| Ok(shared.respond(request).map_err(|error| error.to_string())));
            let (weak, environment) = (Arc::downgrade(&shared), shared.environment.clone());
            shared.environment.spawn("repair expiry", async move {
                environment.sleep(IDLE_TIME_MAX).await;
                weak.upgrade().inspect(|shared| shared.expire());
            });
            // The caller may have stopped waiting.
            done.send(response.unwrap_or_else(|stop| Err(stop.reason().to_owned())))
                .ok();
        });
        response
            .await
            .unwrap_or_else(|_| Err("the node is stopping".to_owned()))
    }
}

impl Shared {
    fn respond(&self, request: Request) -> Result<Vec<u8>, Error> {
        match request {
            Request::Rows { range, .. } if range.is_empty() => Err("the range is empty".into()),
            Request::Rows { version, range } => {
                let mut cached = self.cached.lock();
                let rows = match cached.take() {
                    Some((known, rows, _)) if known == version => rows,
                    Some(_) | None => self.rows(version)?,
                };
                let page = rows.page(&range);
                *cached = Some((version, rows, self.environment.clock.now()));
                Ok(page?.to_bytes())
            }
            Request::Segment { stream, base, from } => {
                // The name becomes part of a path.
                streams::check_name(&stream)?;
                let path = streams::segment_path(&self.lifecycle.data().join("streams"), &stream, base);
                Ok(self
                    .environment
                    .disk
                    .open(&path)?
                    .read_vec_at(SNAPSHOT_CHUNK_BYTES, from)?)
            }
        }
    }

    fn expire(&self) {
        if let Some(mut cached) = self.cached.try_lock() {
            cached.take_if(|(.., used)| self.environment.clock.now() >= *used + IDLE_TIME_MAX);
        }
    }

    fn rows(&self, version: Version) -> Result<Rows, Error> {
        let rows = Rows::of(self.base(version.base)?);
        match (rows.index(), version.index) {
            (_, None) => Ok(rows),
            (Some(own), Some(wanted)) if own == wanted => Ok(rows),
            (Some(own), Some(wanted)) if own < wanted => rows.replayed(&self.registry, &self.log()?, wanted),
            (Some(own), Some(_)) => Err(format!("its rows are at the later entry {own}").into()),
            (None, Some(_)) => Err("the index of its rows is unreadable".into()),
        }
    }

    fn base(&self, number: u64) -> Result<Arc<dyn View>, Error> {
        match (number.checked_sub(1), &self.node) {
            (None, Node::Running(maintenance, _)) => Ok(maintenance.backend().ok_or("the node is stopping")?.view()),
            (None, Node::Stopped(..)) => Ok(Frozen::state(
                &self.lifecycle.state_directory(self.lifecycle.metadata().generation),
            )?),
            (Some(newer), _) => Ok(Frozen::snapshot(&self.snapshot(newer)?)?),
        }
    }

    /// Returns the directory of the snapshot that has `newer` newer ones.
    fn snapshot(&self, newer: u64) -> Result<PathBuf, Error> {
        let disk = Arc::new(OverlayDisk::new(self.environment.disk.clone()));
        let snapshots = Snapshots::open(disk.clone(), &self.lifecycle.data().join("snapshots"))?;
        let index = snapshots.list()?.into_iter().nth_back(usize::try_from(newer)?);
        let path = snapshots.path(index.ok_or("it has no such snapshot")?);
        Ok(Reader::open(&*disk, &path)?
            .files()
            .ok_or("its snapshot has no files")?
            .directory(&path))
    }

    fn log(&self) -> Result<Log, Error> {
        match &self.node {
            Node::Running(_, log) => Ok(log.clone()),
            Node::Stopped(identity, options) => {
                // The node's own repair may open the log at the same time.
                let disk = Arc::new(OverlayDisk::new(self.environment.disk.clone()));
                let environment = Environment {
                    disk,
                    ..self.environment.clone()
                };
                let options = LogOptions {
                    segment_bytes: store::limits::LOG_SEGMENT_BYTES_MIN,
                    ..*options
                };
                Ok(Log::open(&environment, &self.lifecycle.data().join("log"), *identity, options)?.log)
            }
        }
    }
}

struct Waiting {
    provider: Provider,
    identity: Identity,
    catalog: Option<Arc<Catalog>>,
}

impl RepairReads for Waiting {
    fn admits(&self, hello: &Hello, names: Option<&[String]>) -> bool {
        let is_certified = |names| {
            let catalog = self.catalog.as_ref()?;
            let node = catalog.cluster.nodes.get(&hello.node)?;
            Some(certificate_mismatch(catalog, &node.name, &node.peer_address, names).is_none())
        };
        hello.cluster == self.identity.cluster
            && !self
                .catalog
                .as_ref()
                .is_some_and(|catalog| catalog.was_removed(hello.node))
            && self.provider.0.lifecycle.metadata().peers.contains_key(&hello.node)
            && names.is_none_or(|names| is_certified(names) == Some(true))
    }

    fn read(&self, request: Bytes) -> BoxFuture<'_, Result<Vec<u8>, String>> {
        Box::pin(async move {
            // A connection can outlast the wait. The running node then decides about a new one.
            self.provider
                .0
                .lifecycle
                .metadata()
                .repair
                .ok_or("this node no longer awaits a repair")?;
            self.provider.read(request).await
        })
    }
}
