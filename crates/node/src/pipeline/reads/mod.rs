//! The read path. A linearizable read first obtains a read index. All reads then run on dedicated reader threads,
//! against a version of the state that later entries do not change (docs/adr/0049).

mod changes;
mod downcasts;
mod inspect;
mod journal;
mod lane;
mod read_index;
mod topics;
mod transactions;
pub(crate) mod trials;
pub(crate) mod views;

use std::cell::Cell;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use environment::channel::oneshot;
use environment::{Environment, timeout};
use host::{Host, Registry};
use machine::migration::model::journal::{PageRequest, SourcePage};
use machine::migration::model::topics::{TopicPage, TopicPageRequest};
use machine::{
    Applications, BatchPage, Catalog, ChangePage, ChangesRequest, ClientStatePage, Consistency, EventPage, Fetched,
    Index, Machine, Offset, Read, ReadError, ReadResponse, ReadValue, Stop, TimeMs, kafka,
};
use parking_lot::RwLock;
use store::state::ReadVersion;
use store::streams::StreamReader;
use store::streams::tiering::BlockRef;
use tracing::error;

use self::downcasts::Downcasts;
use self::lane::{Jobs, Lane, Queue};
pub use self::read_index::ReadIndexBatcher;
use crate::state::applied_state::AppliedState;
use crate::state::clocks::Clocks;
use crate::state::lifecycle::Lifecycle;
use crate::state::shared_state::SharedState;
use crate::storage::error::StorageError;
use crate::tiering::Tier;

/// Maximum time that a linearizable read waits for log time to reach a row's expiry time. If log time does not advance,
/// for example because the disk is full, the read then treats the row as expired.
const EXPIRY_WAIT: Duration = Duration::from_millis(500);

/// The result of a read at a given time.
struct Attempt {
    /// The applied index.
    index: Index,
    value: Result<ReadValue, ReadError>,
    /// See [`machine::Machine::read_at`].
    is_ahead_of_log: bool,
}

/// The reason why a reader thread returned no result.
enum Unserved {
    Failed(ReadError),
    /// The read must be repeated once the block has been downloaded. Reader threads never wait for the bucket.
    Offloaded(BlockRef),
}

type ReplySender<T> = oneshot::Sender<Result<T, Unserved>>;

enum Job {
    Read(Read, TimeMs, ReplySender<Attempt>),
    Events(EventsRequest, ReplySender<EventPage>),
    Batches(String, Range<Offset>, usize, ReplySender<BatchPage>),
    Fetch(String, Offset, usize, ReplySender<Fetched>),
    Aborted(String, Range<Offset>, ReplySender<Vec<kafka::Aborted>>),
    Producers(kafka::ProducerQuery, ReplySender<kafka::ProducerPage>),
    Transactions(String, usize, ReplySender<Vec<(String, kafka::Transaction)>>),
    Changes(ChangesRequest, ReplySender<ChangePage>),
    SourcePage(String, PageRequest, ReplySender<SourcePage>),
    TopicPage(TopicPageRequest, ReplySender<TopicPage>),
    ClientState(Bytes, ReplySender<ClientStatePage>),
    Inspect(Lane, Box<dyn FnOnce(&mut Reader) + Send>),
}

impl Job {
    fn lane(&self) -> Lane {
        match self {
            Job::Read(read, ..) => Lane::of(read),
            Job::Inspect(lane, _) => *lane,
            Job::Events(EventsRequest { version: Some(_), .. }, _) => Lane::Queries,
            Job::Events(..)
            | Job::Batches(..)
            | Job::Fetch(..)
            | Job::Aborted(..)
            | Job::Producers(..)
            | Job::Transactions(..)
            | Job::Changes(..)
            | Job::SourcePage(..)
            | Job::TopicPage(..)
            | Job::ClientState(..) => Lane::Short,
        }
    }
}

/// The parameters of a read from a stream.
#[derive(Clone)]
struct EventsRequest {
    stream: String,
    from: Offset,
    bytes_max: usize,
    /// The version to which events of later versions are downcast.
    version: Option<u16>,
}

/// The pool of threads that serve reads.
#[derive(Clone)]
pub struct Readers {
    /// The queue of each [`Lane`], in the order of its variants.
    queues: Arc<[Queue<Job>; 3]>,
    /// The places that each application may take in the queue of queries, so that the others wait only for few of them.
    query_shares: Arc<environment::channel::Shares>,
    dispatched: Arc<AtomicUsize>,
    /// The number of undecided trials.
    trials: Arc<AtomicUsize>,
    pub(crate) downcasts: Arc<Downcasts>,
    applied_state: Arc<AppliedState>,
    environment: Environment,
    clocks: Clocks,
    tier: Tier,
}

impl Readers {
    /// Starts the reader threads.
    pub fn start(
        environment: &Environment,
        shared: &Arc<RwLock<SharedState>>,
        registry: &Registry,
        tier: &Tier,
        lifecycle: &Lifecycle,
        applied_state: &Arc<AppliedState>,
        clocks: &Clocks,
    ) -> Readers {
        let downcasts = Arc::new(Downcasts::new());
        let queues = [Lane::Short, Lane::Queries, Lane::Trials].map(|lane| {
            let (queue, jobs) = Queue::new();
            for _ in 0..lane.threads(environment.system.processors()) {
                let reader = Reader {
                    environment: environment.clone(),
                    shared: shared.clone(),
                    machine: Machine::default(),
                    applications: registry.host(),
                    converter: registry.host(),
                    streams: tier.streams().clone(),
                    missed: Cell::default(),
                    credits: Default::default(),
                    downcasts: downcasts.clone(),
                    lifecycle: lifecycle.clone(),
                };
                environment.spawn_permanent_worker(lane.thread_name(), reader.run(jobs.clone()));
            }
            queue
        });
        Readers {
            queues: Arc::new(queues),
            query_shares: environment::channel::Shares::new(2 * Lane::Queries.threads(environment.system.processors()))
                .into(),
            dispatched: Arc::default(),
            trials: Arc::default(),
            downcasts,
            applied_state: applied_state.clone(),
            environment: environment.clone(),
            clocks: clocks.clone(),
            tier: tier.clone(),
        }
    }

    /// Returns the number of reads since the node started. It wraps around.
    pub fn dispatched(&self) -> usize {
        self.dispatched.load(Ordering::Relaxed)
    }

    /// Serves a read from the currently applied state.
    ///
    /// Log time advances only with entries, so rows are also hidden once the voters' clocks have passed their expiry. A
    /// linearizable read of such a row waits until log time reaches the expiry time, because a command that renews the
    /// row may be in flight.
    ///
    /// # Errors
    /// See [`ReadError`].
    pub async fn read(&self, read: Read, consistency: Consistency) -> Result<ReadResponse, ReadError> {
        let _place = match Lane::query_application(&read) {
            Some(application) => self.query_shares.acquire(application, 1).await,
            None => None,
        };
        let has_expiring = !self.applied_state.catalog().expiring.is_empty();
        let now = if has_expiring {
            self.clocks.lower_bound()
        } else {
            TimeMs(0)
        };
        let mut deadline = None;
        loop {
            let attempt = self
                .dispatch_with_code(|reply| Job::Read(read.clone(), now, reply))
                .await?;
            let index = attempt.index;
            if attempt.is_ahead_of_log && consistency == Consistency::Linearizable {
                let time = self.environment.clock.now();
                let deadline = *deadline.get_or_insert(time + EXPIRY_WAIT);
                let next_entry = self.applied_state.applied.reach(index.next());
                if time < deadline
                    && timeout(&self.environment, deadline - time, next_entry).await.is_ok()
                    && !self.applied_state.applied.is_closed()
                {
                    continue;
                }
            }
            return attempt.value.map(|value| ReadResponse { index, value });
        }
    }

    /// Reads events from a stream. If `version` is given, events of later versions are downcast to it.
    ///
    /// # Errors
    /// See [`ReadError`].
    pub async fn events(
        &self,
        stream: String,
        from: Offset,
        bytes_max: usize,
        version: Option<u16>,
    ) -> Result<EventPage, ReadError> {
        let mut wanted = EventsRequest {
            stream,
            from,
            bytes_max,
            version: None,
        };
        // Only a page that needs application code waits for the threads of queries.
        let page = self.dispatch(|reply| Job::Events(wanted.clone(), reply)).await?;
        let Some(version) = version.filter(|version| page.events.iter().any(|event| event.version > *version)) else {
            return Ok(page);
        };
        let cached = || {
            self.downcasts
                .cached(&self.applied_state.catalog(), &wanted.stream, &page, version, bytes_max)
        };
        if let Some(converted) = cached().filter(|it| it.events.len() == page.events.len()) {
            return Ok(converted);
        }
        let _turn = self
            .downcasts
            .turns
            .acquire(&format!("{}.v{version}", wanted.stream), 1)
            .await;
        wanted.version = Some(version);
        self.dispatch_with_code(|reply| Job::Events(wanted.clone(), reply))
            .await
    }

    /// Reads events from a stream as encoded record batches.
    ///
    /// # Errors
    /// See [`ReadError`].
    pub async fn event_batches(
        &self,
        stream: String,
        range: Range<Offset>,
        bytes_max: usize,
    ) -> Result<BatchPage, ReadError> {
        self.dispatch(|reply| Job::Batches(stream.clone(), range.clone(), bytes_max, reply))
            .await
    }

    /// Reads records from a stream for a Kafka fetch request.
    ///
    /// # Errors
    /// See [`ReadError`].
    pub async fn fetch(&self, stream: String, from: Offset, bytes_max: usize) -> Result<Fetched, ReadError> {
        self.dispatch(|reply| Job::Fetch(stream.clone(), from, bytes_max, reply))
            .await
    }

    /// Reads changes from a table's feed, which must be enabled.
    ///
    /// # Errors
    /// See [`ReadError`].
    pub async fn changes(&self, wanted: ChangesRequest) -> Result<ChangePage, ReadError> {
        self.dispatch_with_code(|reply| Job::Changes(wanted.clone(), reply))
            .await
    }

    /// Reads a page of the client state, such as sessions and consumers, that a takeover copies in addition to rows and
    /// events.
    ///
    /// # Errors
    /// See [`ReadError`].
    pub async fn client_state(&self, after: Bytes) -> Result<ClientStatePage, ReadError> {
        self.dispatch(|reply| Job::ClientState(after.clone(), reply)).await
    }

    /// Reads a page of an application's changes and rows for a verified migration.
    ///
    /// # Errors
    /// See [`ReadError`].
    pub async fn source_page(&self, application: String, request: PageRequest) -> Result<SourcePage, ReadError> {
        self.dispatch_with_code(|reply| Job::SourcePage(application.clone(), request.clone(), reply))
            .await
    }

    /// Reads a page of the plain topics for a topic migration.
    ///
    /// # Errors
    /// See [`ReadError`].
    pub async fn topic_page(&self, request: TopicPageRequest) -> Result<TopicPage, ReadError> {
        self.dispatch(|reply| Job::TopicPage(request.clone(), reply)).await
    }

    /// Runs a read that may call application code. After a restart or a snapshot installation, that code may still be
    /// compiling. The read then waits for it and retries once.
    async fn dispatch_with_code<T>(&self, job: impl Fn(ReplySender<T>) -> Job) -> Result<T, ReadError> {
        match self.dispatch(&job).await {
            Err(ReadError::Unavailable(_)) => {}
            reply => return reply,
        }
        self.applied_state
            .prepared
            .reach(self.applied_state.applied.get())
            .await;
        self.dispatch(&job).await
    }

    fn queue(&self, lane: Lane) -> &Queue<Job> {
        &self.queues[lane as usize]
    }

    async fn dispatch<T>(&self, job: impl Fn(ReplySender<T>) -> Job) -> Result<T, ReadError> {
        // The downloaded blocks are held until the read ends, so each attempt gets further than the previous one.
        let mut downloaded = Vec::new();
        loop {
            let (reply, wait) = oneshot::channel();
            self.dispatched.fetch_add(1, Ordering::Relaxed);
            let job = job(reply);
            let sent = self.queue(job.lane()).send(job).await;
            sent.map_err(|_| StorageError::Stopping)?;
            let block = match wait.await.map_err(|_| StorageError::Stopping)? {
                Ok(value) => return Ok(value),
                Err(Unserved::Failed(error)) => return Err(error),
                Err(Unserved::Offloaded(block)) => block,
            };
            downloaded.push(self.tier.load(&block).await?);
        }
    }
}

struct Reader {
    environment: Environment,
    shared: Arc<RwLock<SharedState>>,
    /// The parts of the state machine that the current read needs. It is reused to avoid allocations.
    machine: Machine,
    applications: Host,
    converter: Host,
    streams: StreamReader,
    /// The offloaded block for lack of which the current read has failed.
    missed: Cell<Option<BlockRef>>,
    credits: trials::Credits,
    downcasts: Arc<Downcasts>,
    lifecycle: Lifecycle,
}

impl Reader {
    async fn run(mut self, jobs: Arc<Jobs<Job>>) {
        while let Some(job) = jobs.next().await {
            // The requester may have stopped waiting, so send errors are ignored.
            match job {
                Job::Read(.., reply) if reply.is_closed() => {}
                Job::Read(read, now, reply) => {
                    let rows = self.begin_read(&read);
                    if Lane::of(&read) == Lane::Queries {
                        // The simulator applies entries here, as other threads do during a real query.
                        environment::yield_now().await;
                    }
                    drop(reply.send(self.catch_panic(|reader| reader.read(&read, now, &rows))));
                }
                Job::Inspect(_, inspect) => inspect(&mut self),
                Job::Events(_, reply) if reply.is_closed() => {}
                Job::Events(wanted, reply) => drop(reply.send(self.catch_panic(|reader| reader.events(&wanted)))),
                Job::ClientState(after, reply) => {
                    drop(reply.send(self.catch_panic(|reader| reader.client_state(&after))))
                }
                Job::SourcePage(application, request, reply) => {
                    drop(reply.send(self.catch_panic(|reader| reader.source_page(&application, &request))));
                }
                Job::TopicPage(request, reply) => {
                    drop(reply.send(self.catch_panic(|reader| reader.topic_page(&request))))
                }
                Job::Changes(wanted, reply) => drop(reply.send(self.catch_panic(|reader| reader.changes(&wanted)))),
                Job::Fetch(stream, from, bytes_max, reply) => {
                    drop(reply.send(self.catch_panic(|reader| reader.fetch(&stream, from, bytes_max))))
                }
                Job::Aborted(stream, offsets, reply) => {
                    drop(reply.send(self.catch_panic(|reader| reader.aborted(&stream, offsets))));
                }
                Job::Producers(query, reply) => drop(reply.send(self.catch_panic(|reader| reader.producers(&query)))),
                Job::Transactions(from, count, reply) => {
                    drop(reply.send(self.catch_panic(|reader| reader.transactions(&from, count))));
                }
                Job::Batches(stream, range, bytes_max, reply) => {
                    drop(reply.send(self.catch_panic(|reader| reader.batches(&stream, range, bytes_max))));
                }
            }
        }
    }

    /// Runs a read and converts a panic into an error, so that the thread can continue with other reads.
    fn catch_panic<T>(&mut self, read: impl FnOnce(&mut Reader) -> Result<T, ReadError>) -> Result<T, Unserved> {
        let result = Stop::catch_panic(|| Ok(read(self))).unwrap_or_else(|stop| {
            self.applications.end_entry();
            self.converter.end_entry();
            let reason = stop.reason();
            error!(reason, "internal error during a read");
            Err(ReadError::Unavailable(format!(
                "internal error during the read: {reason}"
            )))
        });
        let missed = self.missed.take();
        result.map_err(|error| missed.map_or(Unserved::Failed(error), Unserved::Offloaded))
    }

    /// Copies the parts of the state machine that `read` needs, and returns the rows at the same index.
    fn begin_read(&mut self, read: &Read) -> ReadVersion {
        let shared = self.shared.read();
        shared.machine.copy_for_read(read, &mut self.machine);
        shared.state.read_version()
    }

    /// Returns the catalog and the rows at the applied index.
    fn version(&self) -> (Arc<Catalog>, ReadVersion) {
        let shared = self.shared.read();
        (shared.machine.catalog().clone(), shared.state.read_version())
    }

    fn read(&mut self, read: &Read, now: TimeMs, rows: &ReadVersion) -> Result<Attempt, ReadError> {
        let (value, is_ahead_of_log) = self.machine.read_at(
            now,
            Some(&|| self.environment.chance.next_u64()),
            read,
            rows,
            &mut self.applications,
            &mut self.converter,
        );
        // The caller retries a read that fails with this error once the node has compiled its modules.
        if let Err(error @ ReadError::Unavailable(_)) = value {
            return Err(error);
        }
        Ok(Attempt {
            index: self.machine.applied(),
            value,
            is_ahead_of_log,
        })
    }

    fn client_state(&mut self, after: &[u8]) -> Result<ClientStatePage, ReadError> {
        let shared = self.shared.read();
        let client_state = shared.machine.export_client_state(after, &shared.state);
        let (rows, more) = client_state.map_err(|error| ReadError::Unavailable(error.to_string()))?;
        let time = shared.machine.time();
        let predecessors = shared.machine.catalog().cluster.service.predecessors.clone();
        Ok(ClientStatePage {
            rows,
            more,
            time,
            predecessors,
        })
    }

    fn events(&mut self, wanted: &EventsRequest) -> Result<EventPage, ReadError> {
        let stream = &wanted.stream;
        require_events(stream)?;
        match self.map_stream_result(stream, self.streams.read(stream, wanted.from, wanted.bytes_max))? {
            Some(page) => match wanted.version {
                Some(version) => self.downcast_page(stream, page, version, wanted.bytes_max),
                None => Ok(page),
            },
            None => Ok(EventPage {
                events: Vec::new(),
                start: Offset(0),
                end: Offset(0),
            }),
        }
    }

    fn batches(&self, stream: &str, range: Range<Offset>, bytes_max: usize) -> Result<BatchPage, ReadError> {
        require_events(stream)?;
        let next = range.start;
        let page = self.map_stream_result(stream, self.streams.read_batches(stream, range, bytes_max))?;
        Ok(page.unwrap_or(BatchPage {
            batches: Bytes::new(),
            next,
            start: Offset(0),
            end: Offset(0),
        }))
    }

    fn fetch(&self, stream: &str, from: Offset, bytes_max: usize) -> Result<Fetched, ReadError> {
        if self.streams.end(stream).is_none() {
            let records = kafka::records(&self.version().1, stream, from, bytes_max);
            return records
                .map(Fetched::Records)
                .map_err(|error| ReadError::Unavailable(error.to_string()));
        }
        let read = self.streams.read_whole(stream, from, bytes_max);
        Ok(Fetched::Batches(
            self.map_stream_result(stream, read.map(Some))?.unwrap_or_default(),
        ))
    }

    /// Maps the result of a stream read to a [`ReadError`]. Returns `None` for a stream that a manifest declares but
    /// that has no events yet.
    fn map_stream_result<T>(
        &self,
        stream: &str,
        read: Result<Option<T>, store::streams::Error>,
    ) -> Result<Option<T>, ReadError> {
        match read {
            Ok(None) if !self.shared.read().machine.catalog().has_stream(stream) => {
                Err(ReadError::UnknownStream(stream.to_owned()))
            }
            Ok(page) => Ok(page),
            Err(store::streams::Error::Lost { next }) => Err(ReadError::EventsLost {
                stream: stream.to_owned(),
                next,
            }),
            Err(store::streams::Error::Trimmed { stream, start }) => Err(ReadError::EventsTrimmed { stream, start }),
            Err(error) => {
                if let store::streams::Error::Damaged { .. } = error {
                    self.lifecycle.damaged(&error.to_string());
                } else if let store::streams::Error::Offloaded(block) = &error {
                    self.missed.set(Some(block.clone()));
                }
                Err(ReadError::Unavailable(error.to_string()))
            }
        }
    }
}

/// Rejects partitions of plain topics. Producers' batches cannot be decoded as events, and the error would be mistaken
/// for corruption.
fn require_events(stream: &str) -> Result<(), ReadError> {
    if kafka::is_partition(stream) {
        Err(ReadError::Partition(stream.to_owned()))
    } else {
        Ok(())
    }
}
