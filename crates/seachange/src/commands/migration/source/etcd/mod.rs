//! Imports etcd keys through etcd's JSON gateway: first all keys with a prefix at one revision, then every later change.
//!
//! The import remembers the revision of each key. If etcd compacts changes that the import has not seen, it reads all
//! keys again, and sends only the differences.

mod gateway;
mod login;
mod messages;
mod rows;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use client::wire::{ImportRow, to_base64};
use environment::Environment;
use serde_json::{Value, json};

use self::gateway::{Gateway, RETRY_PAUSE};
use self::login::Login;
use self::messages::{Failure, Header, Lease, Page, Pair};
use self::rows::{Converter, Tally};
use super::super::StartArguments;
use super::stop::StopSignal;
use super::upload::Uploader;
use crate::cli::exit::CliError;
use crate::cli::output;

const RANGE: &str = "/v3/kv/range";
/// The size of keys and values that a page should have. etcd limits only their number, so that limit is adapted.
const PAGE_BYTES: usize = 2 << 20;
const FIRST_PAGE_KEYS: usize = 4;
const PAGE_KEYS_MAX: usize = 1000;
/// The maximum number of consecutive times that compaction may interrupt a full read, or that etcd may cancel a watch.
const ATTEMPTS_MAX: u32 = 5;
/// The time without a message on a watch after which the import checks that etcd still responds.
const PROBE_INTERVAL: Duration = Duration::from_secs(10);
/// The time without a message after which a watch is reopened. By default, etcd sends a progress notification at most
/// 22 minutes after the last change.
const SILENCE_MAX: Duration = Duration::from_secs(25 * 60);

/// An import of the keys with one prefix.
pub(super) struct EtcdImport<'a> {
    environment: &'a Environment,
    arguments: &'a StartArguments,
    gateway: Gateway,
    converter: Converter,
    /// The first key with the prefix, and the first key after it, in base64.
    range: (String, String),
    cluster_id: String,
    /// The revision up to which all changes have been imported.
    revision: i64,
    /// The keys that exist at that revision, without the prefix.
    known: BTreeMap<Bytes, KnownKey>,
    /// The number of full reads that have started.
    reads: u32,
    /// The number of consecutive watches that etcd has cancelled.
    cancellations: u32,
    /// The expiry time of each lease that has been looked up.
    lease_ends: BTreeMap<i64, u64>,
    /// While following, the rows whose keys have a lease. They get their expiry times when following ends.
    leased_rows: BTreeMap<Bytes, (i64, ImportRow)>,
    leased_keys: Tally,
}

#[derive(Default)]
struct KnownKey {
    revision: i64,
    /// The last full read that found the key.
    read: u32,
    /// Whether a row was sent, as opposed to the key being skipped.
    has_row: bool,
}

impl<'a> EtcdImport<'a> {
    /// Checks that etcd is readable, and has a key with the prefix. `fallback` is used if etcd rejects the connections
    /// of `environment`.
    pub async fn connect(
        environment: &'a Environment,
        fallback: Option<Environment>,
        address: &str,
        prefix: &str,
        arguments: &'a StartArguments,
    ) -> anyhow::Result<EtcdImport<'a>> {
        let login = Login::of(arguments, address)?;
        let mut gateway = Gateway::new(environment, fallback, address, login, retry_time(arguments))?;
        let range = (to_base64(&first_key(prefix)), to_base64(&range_end(prefix.as_bytes())));
        let request = json!({"key": range.0, "range_end": range.1, "limit": 1, "keys_only": true});
        let page: Page = gateway.call(RANGE, &request).await.map_err(Failure::into_error)?;
        if page.kvs.is_empty() {
            let what = format!("etcd at {address} has no key that begins with {prefix:?}");
            let remedy = "If the keys begin with a slash, put two slashes after the address: etcd://HOST:PORT//PREFIX.";
            return Err(CliError::failed(what, remedy).into());
        }
        Ok(EtcdImport {
            environment,
            arguments,
            gateway,
            converter: Converter::new(prefix, arguments),
            range,
            cluster_id: page.header.cluster_id,
            revision: 0,
            known: BTreeMap::new(),
            reads: 0,
            cancellations: 0,
            lease_ends: BTreeMap::new(),
            leased_rows: BTreeMap::new(),
            leased_keys: Tally::default(),
        })
    }

    /// Imports all keys as of one revision.
    pub async fn copy(&mut self, uploader: &mut Uploader<'_>, stop: StopSignal) -> anyhow::Result<()> {
        self.gateway.stop = Some(stop);
        if self.arguments.follow {
            self.gateway.retry_time_max = None;
        }
        self.synchronize(uploader).await
    }

    /// Returns the row keys for all keys that etcd has, including skipped ones.
    pub fn keys(&self) -> BTreeSet<Bytes> {
        self.known.keys().cloned().collect()
    }

    /// Imports changes until the process is interrupted.
    pub async fn follow(&mut self, uploader: &mut Uploader<'_>) -> anyhow::Result<()> {
        loop {
            let Err(failure) = self.watch(uploader).await;
            match failure {
                Failure::Interrupted => break,
                Failure::Compacted | Failure::TooLarge => {
                    output::progress("etcd cannot send the changes since the last import; comparing all keys");
                    self.synchronize(uploader).await?;
                }
                // An expired token also cancels a watch. The next attempt renews the token.
                Failure::Cancelled(_) | Failure::Unauthenticated(_) if self.cancellations < ATTEMPTS_MAX => {
                    self.cancellations += 1;
                }
                Failure::Unavailable(_) => self.environment.sleep(RETRY_PAUSE).await,
                failure => return Err(failure.into_error()),
            }
        }
        output::progress(format!("imported all changes up to etcd revision {}", self.revision));
        (self.gateway.stop, self.gateway.retry_time_max) = (None, Some(retry_time(self.arguments)));
        for (lease, mut row) in std::mem::take(&mut self.leased_rows).into_values() {
            let end = self.lease_end(lease).await.map_err(Failure::into_error);
            row.expires_at_ms = Some(end.inspect_err(|_| {
                output::progress(
                    "warning: rows whose keys have a lease have no expiry time yet; run the command again",
                );
            })?);
            uploader.push(self.table(), row).await?;
        }
        Ok(())
    }

    /// Prints what happened to binary values and leases.
    pub fn report(&self) {
        self.converter.report();
        let treatment = if self.keeps_leases() {
            "Their rows expire when the leases would end without another renewal. To keep the rows, import again with \
             --etcd-ignore-leases."
        } else {
            "Their rows have no expiry time."
        };
        self.leased_keys.report("keys with a lease", treatment);
    }

    /// Makes the table match etcd's current revision.
    async fn synchronize(&mut self, uploader: &mut Uploader<'_>) -> anyhow::Result<()> {
        for _ in 0..ATTEMPTS_MAX {
            match self.read_all(uploader).await {
                Err(Failure::Compacted) => {}
                result => return result.map_err(Failure::into_error),
            }
        }
        Err(Failure::Compacted.into_error())
    }

    async fn read_all(&mut self, uploader: &mut Uploader<'_>) -> Result<(), Failure> {
        self.reads += 1;
        let (mut start, mut limit, mut revision) = (self.range.0.clone(), FIRST_PAGE_KEYS, 0);
        loop {
            let request =
                json!({"key": start, "range_end": self.range.1, "limit": limit, "revision": revision.to_string()});
            let page: Page = match self.gateway.call(RANGE, &request).await {
                Err(Failure::TooLarge) if limit > 1 => {
                    limit = limit.div_ceil(8);
                    continue;
                }
                result => result?,
            };
            self.check_cluster(&page.header)?;
            // Later pages are read at the first page's revision, but their headers report the newest one.
            if revision == 0 {
                revision = page.header.revision;
            }
            for pair in &page.kvs {
                self.put(pair, uploader).await?;
            }
            let Some(last) = page.kvs.last().filter(|_| page.more) else {
                break;
            };
            start = to_base64(&[&last.key[..], &[0]].concat());
            limit = next_limit(&page.kvs);
        }
        let gone = self.known.iter().filter(|(_, known)| known.read != self.reads);
        for key in gone.map(|(key, _)| key.clone()).collect::<Vec<_>>() {
            self.delete(key, revision, uploader).await?;
        }
        uploader.flush().await?;
        self.revision = revision;
        Ok(())
    }

    /// Imports the changes after the current revision, until the watch fails.
    async fn watch(&mut self, uploader: &mut Uploader<'_>) -> Result<std::convert::Infallible, Failure> {
        // This read waits for etcd, renews the token, and detects a restore. It also detects a compaction at exactly the
        // next revision, after which some releases of etcd would silently omit that revision's deletions from the watch.
        let page: Page = self.gateway.call(RANGE, &self.probe(self.revision)).await?;
        self.check_cluster(&page.header)?;
        let create = json!({
            "key": self.range.0, "range_end": self.range.1, "start_revision": self.revision.saturating_add(1).to_string(),
            "fragment": true, "progress_notify": true,
        });
        let (mut watch, mut silence) = (self.gateway.watch(&create).await?, Duration::ZERO);
        while silence < SILENCE_MAX {
            let Some(changes) = self.gateway.next_changes(&mut watch, PROBE_INTERVAL).await? else {
                silence += PROBE_INTERVAL;
                self.gateway.call_once::<Page>(RANGE, &self.probe(0)).await?;
                continue;
            };
            (silence, self.cancellations) = (Duration::ZERO, 0);
            for event in &changes.events {
                if event.is_deletion() {
                    let key = self.converter.key(&event.kv.key);
                    self.delete(key, event.kv.mod_revision, uploader).await?;
                } else {
                    self.put(&event.kv, uploader).await?;
                }
            }
            uploader.flush().await?;
            self.revision = self.revision.max(changes.complete_revision().unwrap_or_default());
        }
        Err(Failure::Unavailable("the watch is silent".to_owned()))
    }

    /// Returns a range request that reads no values. Revision 0 means the current one.
    fn probe(&self, revision: i64) -> Value {
        json!({"key": self.range.0, "count_only": true, "revision": revision.to_string()})
    }

    fn check_cluster(&self, header: &Header) -> Result<(), Failure> {
        if header.cluster_id == self.cluster_id {
            Ok(())
        } else {
            Err(messages::replaced("its cluster id has changed"))
        }
    }

    /// Imports a key, unless this or a later revision of it has been imported.
    async fn put(&mut self, pair: &Pair, uploader: &mut Uploader<'_>) -> Result<(), Failure> {
        let known = self.known.entry(self.converter.key(&pair.key)).or_default();
        known.read = self.reads;
        if known.revision >= pair.mod_revision {
            return Ok(());
        }
        let Some(mut row) = self.converter.row(pair).map_err(anyhow::Error::from)? else {
            known.revision = pair.mod_revision;
            return Ok(());
        };
        let is_new = !known.has_row;
        (known.revision, known.has_row) = (pair.mod_revision, true);
        self.leased_rows.remove(&row.key);
        if pair.lease != 0 && is_new {
            self.leased_keys.add(&pair.key);
        }
        if pair.lease != 0 && self.keeps_leases() {
            if self.arguments.follow {
                // A watch does not report the renewal of a lease, but it reports the deletion when the lease ends.
                self.leased_rows.insert(row.key.clone(), (pair.lease, row.clone()));
            } else {
                row.expires_at_ms = Some(self.lease_end(pair.lease).await?);
            }
        }
        uploader.push(self.table(), row).await?;
        Ok(())
    }

    /// Deletes the row of a key that etcd deleted at `revision`, unless a later revision of it has been imported.
    async fn delete(&mut self, key: Bytes, revision: i64, uploader: &mut Uploader<'_>) -> anyhow::Result<()> {
        if self.known.get(&key).is_none_or(|known| known.revision > revision) {
            return Ok(());
        }
        self.leased_rows.remove(&key);
        if self.known.remove(&key).is_some_and(|known| known.has_row) {
            uploader.push(self.table(), ImportRow::new(key, None)).await?;
        }
        Ok(())
    }

    /// Returns the time at which a lease ends unless it is renewed, in milliseconds since the Unix epoch.
    async fn lease_end(&mut self, lease: i64) -> Result<u64, Failure> {
        if let Some(end) = self.lease_ends.get(&lease) {
            return Ok(*end);
        }
        let request = json!({"ID": lease.to_string()});
        let Lease { ttl } = self.gateway.call("/v3/lease/timetolive", &request).await?;
        // etcd rounds down, and a row must not expire before its key.
        let seconds = u64::try_from(ttl.saturating_add(1)).unwrap_or_default();
        let end = self
            .environment
            .clock
            .wall_ms()
            .saturating_add(seconds.saturating_mul(1000));
        self.lease_ends.insert(lease, end);
        Ok(end)
    }

    fn keeps_leases(&self) -> bool {
        !self.arguments.import.etcd_ignore_leases && self.arguments.as_command.is_none()
    }

    fn table(&self) -> &'a str {
        self.arguments.tables.first().map_or("", String::as_str)
    }
}

fn retry_time(arguments: &StartArguments) -> Duration {
    Duration::from_secs(arguments.cluster.timeout.into())
}

/// Returns the number of keys to request after a page with these pairs.
fn next_limit(pairs: &[Pair]) -> usize {
    let bytes: usize = pairs.iter().map(|pair| pair.key.len() + pair.value.len()).sum();
    let fitting = PAGE_BYTES.saturating_mul(pairs.len()) / bytes.max(1);
    // Grow gradually, because a few small values say little about the following ones.
    fitting.min(4 * pairs.len()).clamp(1, PAGE_KEYS_MAX)
}

/// Returns the first key with the prefix. In etcd, a zero byte means the start of the key space.
fn first_key(prefix: &str) -> Vec<u8> {
    match prefix {
        "" => vec![0],
        prefix => prefix.as_bytes().to_vec(),
    }
}

/// Returns the first key after all keys with the prefix. In etcd, a zero byte means no upper bound.
fn range_end(prefix: &[u8]) -> Vec<u8> {
    let Some(last) = prefix.iter().rposition(|byte| *byte < u8::MAX) else {
        return vec![0];
    };
    let mut end = prefix[..=last].to_vec();
    end[last] += 1;
    end
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn range_end_increments_last_byte() {
        assert_eq!(range_end(b"a/"), b"a0");
        assert_eq!(range_end(b""), b"\0");
    }

    #[test]
    fn page_limit_follows_value_sizes() {
        let after = |count: usize, bytes: usize| {
            let pair = |_| Pair {
                value: vec![0; bytes].into(),
                ..Pair::default()
            };
            next_limit(&(0..count).map(pair).collect::<Vec<_>>())
        };
        assert_eq!(after(4, 10), 16);
        assert_eq!(after(500, 10), PAGE_KEYS_MAX);
        assert_eq!(after(16, PAGE_BYTES / 20), 20);
        assert_eq!(after(1, 2 * PAGE_BYTES), 1);
    }
}
