//! The read path. A linearizable read first obtains a read index. All reads then run on dedicated reader threads.

mod changes;

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use environment::channel::{mpsc, oneshot};
use environment::{Environment, timeout};
use host::{Host, Registry};
use machine::{
    Applications, BatchPage, Carried, Catalog, ChangePage, Consistency, Event, EventPage, Fetched, Index, Miscast,
    Offset, Read, ReadAnswer, ReadError, ReadValue, Stop, TimeMs, WantedChanges, kafka,
};
use parking_lot::RwLock;
use store::streams::StreamReader;
use tracing::error;

use crate::applier::Held;
use crate::clocks::Clocks;
use crate::condition::Condition;
use crate::limits::{DOWNCAST_PAGE_FUEL, READERS, READS_WAITING_MAX};
use crate::published::Published;

/// The longest that a linearizable read waits for log time to reach the expiry of a row. If the log does not advance, as on a full disk,
/// the read then treats the row as expired.
const EXPIRY_WAIT: Duration = Duration::from_millis(500);

/// The result of a read at a given time.
struct Attempt {
    /// The applied index.
    index: Index,
    value: Result<ReadValue, ReadError>,
    /// See [`machine::Machine::read_at`].
    is_ahead_of_log: bool,
}

type Answer<T> = oneshot::Sender<Result<T, ReadError>>;

enum Job {
    Read(Read, TimeMs, Answer<Attempt>),
    Events(Wanted, Answer<EventPage>),
    Batches(String, Range<Offset>, usize, Answer<BatchPage>),
    Fetch(String, Offset, usize, Answer<Fetched>),
    Changes(WantedChanges, Answer<ChangePage>),
    Carried(Bytes, Answer<Carried>),
}

/// The parameters of a read from a stream.
#[derive(Clone)]
struct Wanted {
    stream: String,
    from: Offset,
    bytes_max: usize,
    /// The version to which events of later versions are downcast.
    version: Option<u16>,
}

/// The pool of threads that serve reads.
#[derive(Clone)]
pub struct Readers {
    queues: Arc<Vec<mpsc::Sender<Job>>>,
    next: Arc<AtomicUsize>,
    published: Arc<Published>,
    environment: Environment,
    clocks: Clocks,
}

impl Readers {
    /// Starts the reader threads.
    pub fn start(
        environment: &Environment,
        held: &Arc<RwLock<Held>>,
        registry: &Registry,
        streams: &StreamReader,
        condition: &Condition,
        published: &Arc<Published>,
        clocks: &Clocks,
    ) -> Readers {
        let queues = (0..READERS)
            .map(|_| {
                let (queue, jobs) = mpsc::channel(READS_WAITING_MAX / READERS);
                let reader = Reader {
                    held: held.clone(),
                    applications: registry.host(),
                    converter: registry.host(),
                    streams: streams.clone(),
                    condition: condition.clone(),
                };
                environment.spawn_worker("reader", reader.run(jobs));
                queue
            })
            .collect();
        Readers {
            queues: Arc::new(queues),
            next: Arc::default(),
            published: published.clone(),
            environment: environment.clone(),
            clocks: clocks.clone(),
        }
    }

    /// Serves a read from the currently applied state.
    ///
    /// Log time advances only with entries, so rows are also hidden once the voters' clocks have passed their expiry. A
    /// linearizable read of such a row waits for the log to decide, because a command that renews the row may be in
    /// flight.
    ///
    /// # Errors
    /// See [`ReadError`].
    pub async fn read(&self, read: Read, consistency: Consistency) -> Result<ReadAnswer, ReadError> {
        let has_expiring = !self.published.catalog().expiring.is_empty();
        let now = if has_expiring {
            self.clocks.lower_bound()
        } else {
            TimeMs(0)
        };
        let mut deadline = None;
        loop {
            let attempt = self
                .ask_with_code(|answer| Job::Read(read.clone(), now, answer))
                .await?;
            let index = attempt.index;
            if attempt.is_ahead_of_log && consistency == Consistency::Linearizable {
                let time = self.environment.clock.now();
                let deadline = *deadline.get_or_insert(time + EXPIRY_WAIT);
                let next_entry = self.published.applied.reach(index.next());
                if time < deadline
                    && timeout(&self.environment, deadline - time, next_entry).await.is_ok()
                    && !self.published.applied.is_closed()
                {
                    continue;
                }
            }
            return attempt.value.map(|value| ReadAnswer { index, value });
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
        let wanted = Wanted {
            stream,
            from,
            bytes_max,
            version,
        };
        match version {
            Some(_) => self.ask_with_code(|answer| Job::Events(wanted.clone(), answer)).await,
            None => self.ask(|answer| Job::Events(wanted, answer)).await,
        }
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
        self.ask(|answer| Job::Batches(stream, range, bytes_max, answer)).await
    }

    /// Reads records from a stream for a Kafka fetch request.
    ///
    /// # Errors
    /// See [`ReadError`].
    pub async fn fetch(&self, stream: String, from: Offset, bytes_max: usize) -> Result<Fetched, ReadError> {
        self.ask(|answer| Job::Fetch(stream, from, bytes_max, answer)).await
    }

    /// Reads changes from a table's feed, which must be enabled.
    ///
    /// # Errors
    /// See [`ReadError`].
    pub async fn changes(&self, wanted: WantedChanges) -> Result<ChangePage, ReadError> {
        self.ask_with_code(|answer| Job::Changes(wanted.clone(), answer)).await
    }

    /// Reads a page of the client state, such as sessions and consumers, that a takeover copies in addition to rows and
    /// events.
    ///
    /// # Errors
    /// See [`ReadError`].
    pub async fn carried(&self, behind: Bytes) -> Result<Carried, ReadError> {
        self.ask(|answer| Job::Carried(behind, answer)).await
    }

    /// Runs a read that may call application code. After a restart or a snapshot installation, that code may still be
    /// compiling. The read then waits for it and retries once.
    async fn ask_with_code<T>(&self, job: impl Fn(Answer<T>) -> Job) -> Result<T, ReadError> {
        match self.ask(&job).await {
            Err(ReadError::Unavailable(_)) => {}
            answer => return answer,
        }
        self.published.prepared.reach(self.published.applied.get()).await;
        self.ask(&job).await
    }

    async fn ask<T>(&self, job: impl FnOnce(Answer<T>) -> Job) -> Result<T, ReadError> {
        let (answer, wait) = oneshot::channel();
        let turn = self.next.fetch_add(1, Ordering::Relaxed) % self.queues.len();
        let stopping = || ReadError::Unavailable("the node is stopping".to_owned());
        self.queues[turn].send(job(answer)).await.map_err(|_| stopping())?;
        wait.await.unwrap_or_else(|_| Err(stopping()))
    }
}

struct Reader {
    held: Arc<RwLock<Held>>,
    applications: Host,
    converter: Host,
    streams: StreamReader,
    condition: Condition,
}

impl Reader {
    async fn run(mut self, mut jobs: mpsc::Receiver<Job>) {
        while let Some(job) = jobs.recv().await {
            // The requester may have stopped waiting, so send errors are ignored.
            match job {
                Job::Read(read, now, answer) => drop(answer.send(self.alone(|reader| reader.read(&read, now)))),
                Job::Events(_, answer) if answer.is_closed() => {}
                Job::Events(wanted, answer) => drop(answer.send(self.alone(|reader| reader.events(&wanted)))),
                Job::Carried(behind, answer) => drop(answer.send(self.alone(|reader| reader.carried(&behind)))),
                Job::Changes(wanted, answer) => drop(answer.send(self.alone(|reader| reader.changes(&wanted)))),
                Job::Fetch(stream, from, bytes_max, answer) => {
                    drop(answer.send(self.alone(|reader| reader.fetch(&stream, from, bytes_max))))
                }
                Job::Batches(stream, range, bytes_max, answer) => {
                    drop(answer.send(self.alone(|reader| reader.batches(&stream, range, bytes_max))));
                }
            }
        }
    }

    /// Runs a read and converts a panic into an error, so that the thread can continue with other reads.
    fn alone<T>(&mut self, read: impl FnOnce(&mut Reader) -> Result<T, ReadError>) -> Result<T, ReadError> {
        Stop::caught(|| Ok(read(self))).unwrap_or_else(|stop| {
            self.applications.end_entry();
            self.converter.end_entry();
            let reason = stop.reason();
            error!(reason, "internal error during a read");
            Err(ReadError::Unavailable(format!(
                "internal error during the read: {reason}"
            )))
        })
    }

    fn read(&mut self, read: &Read, now: TimeMs) -> Result<Attempt, ReadError> {
        let held = self.held.read();
        let (value, is_ahead_of_log) =
            held.machine
                .read_at(now, read, &held.state, &mut self.applications, &mut self.converter);
        // The caller retries these once the node has compiled its modules.
        if let Err(error @ ReadError::Unavailable(_)) = value {
            return Err(error);
        }
        Ok(Attempt {
            index: held.machine.applied(),
            value,
            is_ahead_of_log,
        })
    }

    fn carried(&mut self, behind: &[u8]) -> Result<Carried, ReadError> {
        let held = self.held.read();
        let carried = held.machine.carried(behind, &held.state);
        let (rows, more) = carried.map_err(|error| ReadError::Unavailable(error.to_string()))?;
        let time = held.machine.time();
        let predecessors = held.machine.catalog().cluster.service.predecessors.clone();
        Ok(Carried {
            rows,
            more,
            time,
            predecessors,
        })
    }

    fn events(&mut self, wanted: &Wanted) -> Result<EventPage, ReadError> {
        let stream = &wanted.stream;
        require_events(stream)?;
        match self.of_stream(stream, self.streams.read(stream, wanted.from, wanted.bytes_max))? {
            Some(page) => match wanted.version {
                Some(version) => self.brought_down(stream, page, version, wanted.bytes_max),
                None => Ok(page),
            },
            None => Ok(EventPage {
                events: Vec::new(),
                start: Offset(0),
                end: Offset(0),
            }),
        }
    }

    /// Downcasts the page's events to `version`. The page is cut off at the first event that cannot be converted, and
    /// an error is returned only if that is its first event.
    fn brought_down(
        &mut self,
        stream: &str,
        mut page: EventPage,
        version: u16,
        bytes_max: usize,
    ) -> Result<EventPage, ReadError> {
        if page.events.iter().all(|event| event.version <= version) {
            return Ok(page);
        }
        let catalog = self.held.read().machine.catalog().clone();
        let spent_before = self.applications.fuel_spent_in_all();
        let (mut bytes, mut end) = (0, Ok(page.events.len()));
        for (place, event) in page.events.iter_mut().enumerate() {
            // Limit the fuel and the output size, because other reads wait for this thread and a program can expand a
            // small input greatly.
            let spent = self.applications.fuel_spent_in_all().saturating_sub(spent_before);
            if bytes >= bytes_max || spent >= DOWNCAST_PAGE_FUEL {
                end = Ok(place);
                break;
            }
            if event.version > version {
                match self.bring(&catalog, stream, event, version) {
                    Ok(value) => (event.value, event.version) = (value, version),
                    Err(error) => {
                        end = if place == 0 { Err(error) } else { Ok(place) };
                        break;
                    }
                }
            }
            bytes += event.value.len();
        }
        self.applications.end_entry();
        page.events.truncate(end?);
        Ok(page)
    }

    /// Returns the value of an event, downcast to `version`.
    fn bring(&mut self, catalog: &Catalog, stream: &str, event: &Event, version: u16) -> Result<Bytes, ReadError> {
        let unserved = |why: String| ReadError::EventVersionUnserved {
            stream: stream.to_owned(),
            offset: event.offset,
            version,
            why,
        };
        let Some(way) = catalog.way_down(stream, event.version, version) else {
            return Err(unserved(format!(
                "it was emitted in version {}, and no activated version of the application has a downcast from \
                     that version: deploy a version whose manifest has one, or request version {}",
                event.version, event.version
            )));
        };
        let value = &event.value;
        let mut brought = way.bring(value, &mut self.applications);
        if let Err(Miscast::Failed(_)) = brought {
            // Retry on a fresh instance, because earlier calls may have used up this instance's resources.
            self.applications.end_entry();
            brought = way.bring(value, &mut self.applications);
        }
        brought.map_err(|error| match error {
            Miscast::Failed(why) => unserved(why.to_string()),
            // This failure is local to this node and temporary.
            Miscast::Stop(stop) => ReadError::Unavailable(stop.reason().to_owned()),
        })
    }

    fn batches(&self, stream: &str, range: Range<Offset>, bytes_max: usize) -> Result<BatchPage, ReadError> {
        require_events(stream)?;
        let next = range.start;
        match self.of_stream(stream, self.streams.read_batches(stream, range, bytes_max))? {
            Some(page) => Ok(page),
            None => Ok(BatchPage {
                batches: Bytes::new(),
                next,
                start: Offset(0),
                end: Offset(0),
            }),
        }
    }

    fn fetch(&self, stream: &str, from: Offset, bytes_max: usize) -> Result<Fetched, ReadError> {
        if self.streams.end(stream).is_none() {
            let records = kafka::records(&self.held.read().state, stream, from, bytes_max);
            return records
                .map(Fetched::Records)
                .map_err(|error| ReadError::Unavailable(error.to_string()));
        }
        let read = self.streams.read_whole(stream, from, bytes_max);
        Ok(Fetched::Batches(
            self.of_stream(stream, read.map(Some))?.unwrap_or_default(),
        ))
    }

    /// Maps the result of a stream read to a [`ReadError`]. Returns `None` for a stream that a manifest declares but
    /// that has no events yet.
    fn of_stream<T>(
        &self,
        stream: &str,
        read: Result<Option<T>, store::streams::Error>,
    ) -> Result<Option<T>, ReadError> {
        match read {
            Ok(None) if !self.held.read().machine.catalog().has_stream(stream) => {
                Err(ReadError::UnknownStream(stream.to_owned()))
            }
            Ok(page) => Ok(page),
            Err(store::streams::Error::Trimmed { stream, start }) => Err(ReadError::EventsTrimmed { stream, start }),
            Err(error) => {
                if let store::streams::Error::Damaged { .. } = error {
                    self.condition.damaged(&error.to_string());
                }
                Err(ReadError::Unavailable(error.to_string()))
            }
        }
    }
}

/// Rejects partitions of plain topics. Producers' batches cannot be decoded as events, and the error would be mistaken
/// for corruption.
fn require_events(stream: &str) -> Result<(), ReadError> {
    match kafka::is_partition(stream) {
        true => Err(ReadError::Partition(stream.to_owned())),
        false => Ok(()),
    }
}

/// Obtains read indexes from the leader, with one request for all reads that are waiting.
#[derive(Clone)]
pub struct Freshness {
    questions: mpsc::UnboundedSender<oneshot::Sender<Result<Index, ReadError>>>,
}

impl Freshness {
    /// Starts the task that calls `ask`, with one call in flight at a time.
    pub fn start<F>(environment: &Environment, ask: impl Fn() -> F + Send + Sync + 'static) -> Freshness
    where
        F: Future<Output = Result<Index, ReadError>> + Send,
    {
        let (questions, mut waiting) = mpsc::unbounded_channel::<oneshot::Sender<_>>();
        environment.spawn("read index", async move {
            while let Some(first) = waiting.recv().await {
                // A read that arrives after the request has started must wait for the next request.
                let mut round = vec![first];
                while let Ok(next) = waiting.try_recv() {
                    round.push(next);
                }
                let answer = ask().await;
                for reader in round {
                    reader.send(answer.clone()).ok();
                }
            }
        });
        Freshness { questions }
    }

    /// Returns the index that a linearizable read starting now must wait for.
    ///
    /// # Errors
    /// [`ReadError::Unconfirmed`].
    pub async fn index(&self) -> Result<Index, ReadError> {
        let (answer, wait) = oneshot::channel();
        let stopping = || ReadError::Unavailable("the node is stopping".to_owned());
        self.questions.send(answer).map_err(|_| stopping())?;
        wait.await.unwrap_or_else(|_| Err(stopping()))
    }
}
