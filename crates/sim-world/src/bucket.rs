//! A simulated bucket. Its requests take time, and can fail before or after they take effect.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use environment::Environment;
use environment::objects::{Download, ObjectError, ObjectStore, Operation, Upload};
use parking_lot::{Mutex, MutexGuard};

use super::{Host, Rng};

/// The size of the chunks of a download.
const CHUNK_BYTES: usize = 10_000;

/// The behavior of a bucket.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BucketFault {
    /// Every request succeeds quickly.
    Sound,
    /// Every request fails.
    Down,
    /// Some requests are slow, and some fail. Half of the failed writes take effect.
    Flaky,
    /// Every request takes seconds.
    Slow,
}

impl BucketFault {
    /// Every behavior, with its keyword in scripts.
    pub const ALL: [(BucketFault, &str); 4] = [
        (BucketFault::Sound, "sound"),
        (BucketFault::Down, "down"),
        (BucketFault::Flaky, "flaky"),
        (BucketFault::Slow, "slow"),
    ];

    /// Returns the keyword used in scripts.
    #[must_use]
    pub fn name(self) -> &'static str {
        let found = BucketFault::ALL.into_iter().find(|(fault, _)| *fault == self);
        found.map_or("", |(_, name)| name)
    }
}

/// The contents and faults of a bucket. Clones share the same state.
#[derive(Clone)]
pub struct SimBucket(Arc<Mutex<BucketState>>);

/// The state of a [`SimBucket`].
pub struct BucketState {
    pub objects: BTreeMap<String, Vec<u8>>,
    /// The keys of all objects that were deleted.
    pub deleted: BTreeSet<String>,
    pub fault: BucketFault,
    /// Whether the run has deleted or altered objects.
    pub is_damaged: bool,
    /// The machines that cannot reach the bucket.
    pub cut: Vec<Host>,
    /// The first snapshot file that was deleted while its manifest existed.
    pub deleted_early: Option<String>,
    /// The deleted manifests that the run has not checked yet.
    pub expired_manifests: Vec<String>,
    rng: Rng,
}

impl SimBucket {
    #[must_use]
    pub fn new(rng: Rng) -> SimBucket {
        SimBucket(Arc::new(Mutex::new(BucketState {
            objects: BTreeMap::new(),
            deleted: BTreeSet::new(),
            fault: BucketFault::Sound,
            cut: Vec::new(),
            is_damaged: false,
            deleted_early: None,
            expired_manifests: Vec::new(),
            rng,
        })))
    }

    pub fn state(&self) -> MutexGuard<'_, BucketState> {
        self.0.lock()
    }

    /// Returns a client for a process on `host`.
    #[must_use]
    pub fn client(&self, host: Host, environment: &Environment) -> Arc<dyn ObjectStore> {
        let (bucket, environment) = (self.clone(), environment.clone());
        Arc::new(Client {
            bucket,
            host,
            environment,
        })
    }
}

#[derive(Clone)]
struct Client {
    bucket: SimBucket,
    host: Host,
    environment: Environment,
}

impl Client {
    async fn request<T>(&self, effect: impl FnOnce(&mut BucketState) -> T) -> Result<T, ObjectError> {
        let (delay, arrives, returns) = {
            let state = &mut *self.bucket.state();
            let (rng, fault) = (&mut state.rng, state.fault);
            let is_flaky = fault == BucketFault::Flaky;
            let is_slow = fault == BucketFault::Slow || (is_flaky && rng.per_mille(100));
            let delay = Duration::from_millis(if is_slow {
                rng.between(500, 1500)
            } else {
                rng.between(1, 10)
            });
            let is_reachable = fault != BucketFault::Down && !state.cut.contains(&self.host);
            let mut survives = || !is_flaky || !rng.per_mille(80);
            (delay, is_reachable && survives(), survives())
        };
        self.environment.sleep(delay).await;
        let result = arrives.then(|| effect(&mut self.bucket.state()));
        self.environment.sleep(delay).await;
        let failed = || ObjectError::Unavailable("the simulated request failed".to_owned());
        result.filter(|_| returns).ok_or_else(failed)
    }
}

/// Returns the part of `key` below `directory`.
fn below<'a>(directory: &str, key: &'a str) -> Option<&'a str> {
    match directory {
        "" => Some(key),
        _ => key.strip_prefix(directory)?.strip_prefix('/'),
    }
}

impl ObjectStore for Client {
    fn put<'a>(&'a self, key: &'a str, bytes: Vec<u8>) -> Operation<'a, ()> {
        Box::pin(self.request(move |state| drop(state.objects.insert(key.to_owned(), bytes))))
    }

    fn upload<'a>(&'a self, key: &'a str, _size_hint: u64) -> Operation<'a, Box<dyn Upload>> {
        let upload = Uploading(self.clone(), key.to_owned(), Vec::new());
        Box::pin(self.request(|_| Box::new(upload) as Box<dyn Upload>))
    }

    fn download<'a>(&'a self, key: &'a str) -> Operation<'a, Box<dyn Download>> {
        Box::pin(async move {
            let bytes = self.request(|state| state.objects.get(key).cloned()).await?;
            let bytes = bytes.ok_or(ObjectError::NotFound)?;
            let chunks = bytes.chunks(CHUNK_BYTES).rev().map(<[u8]>::to_vec);
            Ok(Box::new(Downloading(chunks.collect())) as Box<dyn Download>)
        })
    }

    fn list<'a>(&'a self, directory: &'a str, after: Option<&'a str>) -> Operation<'a, Vec<String>> {
        Box::pin(self.request(move |state| {
            let is_listed = |key: &&String| below(directory, key).is_some() && Some(key.as_str()) > after;
            state.objects.keys().filter(is_listed).cloned().collect()
        }))
    }

    fn sizes<'a>(&'a self, directory: &'a str) -> Operation<'a, Vec<(String, u64)>> {
        Box::pin(self.request(move |state| {
            let listed = state.objects.iter().filter(|(key, _)| below(directory, key).is_some());
            listed.map(|(key, object)| (key.clone(), object.len() as u64)).collect()
        }))
    }

    fn directories<'a>(&'a self, directory: &'a str) -> Operation<'a, Vec<String>> {
        Box::pin(self.request(move |state| {
            let name = |key: &String| Some(below(directory, key)?.split_once('/')?.0.to_owned());
            let names: BTreeSet<String> = state.objects.keys().filter_map(name).collect();
            names.into_iter().collect()
        }))
    }

    fn delete<'a>(&'a self, key: &'a str) -> Operation<'a, ()> {
        Box::pin(self.request(move |state| {
            if state.objects.contains_key(&format!("{key}.done")) {
                state.deleted_early.get_or_insert(key.to_owned());
            }
            if key.ends_with(".done") && state.objects.contains_key(key) {
                state.expired_manifests.push(key.to_owned());
            }
            state
                .deleted
                .extend(state.objects.remove_entry(key).map(|(key, _)| key));
        }))
    }
}

/// The client, the key, and the bytes so far.
struct Uploading(Client, String, Vec<u8>);

impl Upload for Uploading {
    fn write(&mut self, chunk: Vec<u8>) -> Operation<'_, ()> {
        self.2.extend(chunk);
        Box::pin(self.0.request(|_| ()))
    }

    fn finish(self: Box<Self>) -> Operation<'static, ()> {
        let Uploading(client, key, bytes) = *self;
        Box::pin(async move { client.put(&key, bytes).await })
    }
}

/// The remaining chunks, last first.
struct Downloading(Vec<Vec<u8>>);

impl Download for Downloading {
    fn read(&mut self) -> Operation<'_, Option<Vec<u8>>> {
        Box::pin(std::future::ready(Ok(self.0.pop())))
    }
}
