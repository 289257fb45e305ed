//! The Kafka part of the client state that a takeover transfers: groups, their offsets in plain topics, producers,
//! transactional ids, ACLs and SCRAM-SHA-512 keys.
//!
//! The source sends these rows only if the target asks for the keys after [`CLIENT_STATE_PREFIX`], because a target
//! below level 3 would reject them. The rows refer to topics by the source's ids.

use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};

use crate::kafka::cleaning::Expiry;
use crate::kafka::rows::Kind;
use crate::kafka::{ApplyContext, ConsumerGroup, Group, Source, Topic, Transaction, is_partition};
use crate::log::codec::Codec;
use crate::state::system::KAFKA_TABLE;
use crate::{
    Acl, Catalog, ClientStateRow, Consumer, Feature, Holder, Index, Machine, ScramSha512Keys, StateError, StateRead,
    TokenId, World, limits,
};

/// The first byte of the keys of these rows. The rest of a key is one of the kinds below.
pub const CLIENT_STATE_PREFIX: u8 = 5;

/// The first row, which has no value.
const BEGIN: u8 = 0;
/// The group's name follows.
const GROUP: u8 = 1;
/// The stream of a partition, a zero byte and a number follow. The value has the offsets of some groups.
const OFFSETS: u8 = 2;
/// A token's id follows.
const SCRAM_KEYS: u8 = 3;
/// All ACLs.
const ACLS: u8 = 4;
/// The transferred rows have the same keys and values as in the state.
pub(super) const PRODUCER: u8 = Kind::Producer as u8;
pub(super) const BATCHES: u8 = Kind::Batches as u8;
pub(super) const TRANSACTION: u8 = Kind::Transaction as u8;
/// The name of a group follows. The value has its members of the consumer protocol. A target below level 5 ignores the row.
const CONSUMER_GROUP: u8 = Kind::ConsumerGroup as u8;
pub(super) const PRODUCER_RANGES: [([u8; 1], [u8; 1]); 2] =
    [([PRODUCER], [BATCHES + 1]), ([TRANSACTION], [TRANSACTION + 1])];

/// The maximum number of offsets in one row.
const ROW_OFFSETS_MAX: usize = 1000;

impl Machine {
    /// Returns a size-limited page of the rows whose keys are after `CLIENT_STATE_PREFIX` and `after`, and whether more
    /// rows follow.
    pub(crate) fn export_kafka_state(
        &self,
        after: &[u8],
        is_precopied: bool,
        state: &dyn StateRead,
    ) -> Result<(Vec<ClientStateRow>, bool), StateError> {
        if self.catalog.active_producers().is_some() {
            return Err(StateError::Failed(
                "the cluster is still storing the Kafka producers of its last takeover".to_owned(),
            ));
        }
        let (mut rows, mut bytes) = (Vec::new(), 0);
        let mut add = |key: &[u8], value: &dyn Fn() -> Bytes| {
            let has_capacity = bytes < limits::CLIENT_STATE_PAGE_BYTES;
            if has_capacity && key > after {
                let (key, value) = (Bytes::from([&[CLIENT_STATE_PREFIX], key].concat()), value());
                bytes += key.len() + value.len() + 16;
                rows.push(ClientStateRow { key, value });
            }
            has_capacity
        };
        let named = |kind: u8, name: &str| [&[kind], name.as_bytes()].concat();
        let mut offsets = BTreeMap::<&str, Vec<(String, Consumer)>>::new();
        if !is_precopied && after < [PRODUCER].as_slice() {
            for (stream, name, consumer) in self.consumers().iter().filter(|(stream, ..)| is_partition(stream)) {
                offsets.entry(stream).or_default().push((name.to_owned(), consumer));
            }
        }
        let acls = &self.catalog.cluster.access.acls;
        let mut is_complete = add(&[BEGIN], &Bytes::new)
            && (self.kafka.groups.iter()).all(|(name, group)| add(&named(GROUP, name), &|| group.to_bytes().into()))
            && offsets.iter().all(|(stream, all)| {
                (0_u32..).zip(all.chunks(ROW_OFFSETS_MAX)).all(|(number, some)| {
                    let key = [&named(OFFSETS, stream)[..], &[0], &number.to_be_bytes()].concat();
                    add(&key, &|| some.to_vec().to_bytes().into())
                })
            })
            && self.catalog.cluster.scram_sha512.iter().all(|(token, keys)| {
                let key = [&[SCRAM_KEYS], &token.0.to_be_bytes()[..]].concat();
                add(&key, &|| (*token, keys.clone()).to_bytes().into())
            })
            && (acls.is_empty() || add(&[ACLS], &|| acls.to_bytes().into()));
        if is_precopied {
            is_complete = is_complete
                && self.kafka.open_transactions.iter().all(|(id, open)| {
                    let key = named(TRANSACTION, id);
                    add(&key, &|| exported(&self.catalog, &key, &open.to_bytes().into()))
                });
        }
        for (first, end) in PRODUCER_RANGES.into_iter().filter(|_| !is_precopied) {
            let from = after.max(first.as_slice());
            if is_complete && from < end.as_slice() {
                state.scan(KAFKA_TABLE, from, Some(&end), false, &mut |key, row| {
                    is_complete = add(key, &|| exported(&self.catalog, key, &row.document));
                    is_complete
                })?;
            }
        }
        let mut groups = self.kafka.consumer_groups.iter();
        is_complete =
            is_complete && groups.all(|(name, group)| add(&named(CONSUMER_GROUP, name), &|| group.to_bytes().into()));
        Ok((rows, !is_complete))
    }

    /// Activates a row whose key is `CLIENT_STATE_PREFIX` and `key`. A row that cannot be decoded is dropped. If
    /// `returns` is set, this cluster's own groups are outdated.
    pub(crate) fn adopt_kafka_state(
        &mut self,
        key: &[u8],
        value: &[u8],
        returns: bool,
        world: &mut World<'_>,
    ) -> Result<(), StateError> {
        let catalog = self.catalog.clone();
        let index = self.applied().next();
        let mut entry = ApplyContext::new(self, index, world);
        let text = |bytes| std::str::from_utf8(bytes).ok();
        match key.split_first() {
            Some((&BEGIN, _)) => entry.begin_adoption(&catalog, returns),
            Some((&GROUP, name)) => match text(name).zip(Group::from_bytes(value).ok()) {
                Some((name, group)) => entry.adopt_group(&catalog, name, group),
                None => Ok(()),
            },
            Some((&CONSUMER_GROUP, name)) if catalog.has(Feature::ConsumerProtocol) => {
                let groups = &entry.machine.kafka.groups;
                let name = text(name).filter(|name| groups.get(*name).is_some_and(|group| group.members.is_empty()));
                name.map_or(Ok(()), |name| {
                    entry.replace_consumer_group(name, ConsumerGroup::from_bytes(value).ok())
                })
            }
            Some((&OFFSETS, rest)) => {
                let stream = rest.split(|byte| *byte == 0).next().unwrap_or_default();
                if let Some(stream) = text(stream).and_then(|stream| local_stream(&catalog, stream)) {
                    for (name, consumer) in Vec::<(String, Consumer)>::from_bytes(value).unwrap_or_default() {
                        entry.machine.consumers.put(&stream, &name, consumer);
                    }
                }
                Ok(())
            }
            Some((&SCRAM_KEYS, _)) => {
                let keys = &mut entry.machine.catalog_mut().cluster.scram_sha512;
                keys.extend(<(TokenId, ScramSha512Keys)>::from_bytes(value));
                Ok(())
            }
            Some((&ACLS, _)) if catalog.has(Feature::Acls) => {
                let acls = &mut entry.machine.catalog_mut().cluster.access.acls;
                for (to, adopted) in BTreeMap::<Holder, BTreeSet<Acl>>::from_bytes(value).unwrap_or_default() {
                    acls.add_to(to, adopted);
                }
                Ok(())
            }
            Some((&TRANSACTION, id)) => {
                entry.adopt_transaction(id, value, Some(catalog.id_seed()), |name| is_copied(&catalog, name))
            }
            Some((&PRODUCER, id)) => entry.adopt_producer(id, value),
            Some((&BATCHES, _)) => {
                let loss = entry.loss(&catalog, |topic| key.ends_with(topic.as_bytes()));
                let ids = |name: &str| copy_of(&catalog, name).map(|(topic, source_id)| (topic.id, source_id));
                entry.adopt_batches(key, value, ids, &loss)
            }
            Some(_) | None => Ok(()),
        }
    }
}

impl ApplyContext<'_, '_> {
    pub(super) fn begin_adoption(&mut self, catalog: &Catalog, returns: bool) -> Result<(), StateError> {
        if returns {
            self.drop_outdated_transactions(|name| copy_of(catalog, name).is_some())?;
            self.delete_outdated_groups(catalog)?;
        }
        self.activate_copies(catalog, returns)
    }

    /// Deletes the groups and offsets from the period in which this cluster last served. Producers need no deletion,
    /// because they expire in both clusters alike.
    fn delete_outdated_groups(&mut self, catalog: &Catalog) -> Result<(), StateError> {
        for name in std::mem::take(&mut self.machine.kafka.groups).keys() {
            self.delete(&Kind::Group.key(&[name.as_bytes()]))?;
            self.replace_consumer_group(name, None)?;
        }
        if catalog.has_inactive_copies() {
            return Ok(());
        }
        let copies = catalog.topics.keys().filter_map(|name| copy_of(catalog, name));
        for stream in copies.flat_map(|(topic, _)| topic.streams()) {
            self.machine.consumers.remove_all(&stream);
        }
        Ok(())
    }

    fn adopt_group(&mut self, catalog: &Catalog, name: &str, mut group: Group) -> Result<(), StateError> {
        let local = |(stream, metadata): (String, String)| {
            if is_partition(&stream) {
                Some((local_stream(catalog, &stream)?, metadata))
            } else {
                Some((stream, metadata))
            }
        };
        group.metadata = group.metadata.into_iter().filter_map(local).collect();
        self.replace_consumer_group(name, None)?;
        self.save_group(name, group, Some(Expiry::RECHECK_MS))
    }
}

/// Returns the value to transfer for a row of the state. The target cannot tell which producers are outdated here.
pub(super) fn exported(catalog: &Catalog, key: &[u8], value: &Bytes) -> Bytes {
    let transaction = key.starts_with(&[TRANSACTION]).then(|| Transaction::from_bytes(value));
    match transaction {
        Some(Ok(mut transaction)) if transaction.is_outdated(catalog) => {
            transaction.history = None;
            transaction.to_bytes().into()
        }
        Some(_) | None => value.clone(),
    }
}

/// Returns the local copy of a topic of the cluster that hands over, with the topic's id in that cluster.
pub(super) fn copy_of<'c>(catalog: &'c Catalog, name: &str) -> Option<(&'c Topic, Index)> {
    let (copy, (_, takeover)) = (catalog.maintained_copy(name)?, catalog.takeover()?);
    let topic = catalog.topics.get(name)?;
    let is_followed = catalog.follows_topic(takeover.plan.cluster, name);
    is_followed.then_some((topic, copy.source_id))
}

/// Returns whether a topic, or the stream that it presents, has the same offsets here as in the cluster that hands over.
fn is_copied(catalog: &Catalog, name: &str) -> bool {
    match (catalog.source(name), catalog.takeover()) {
        (Some(Source::Stream { stream, .. }), Some((_, takeover))) => {
            catalog.streams_copied_from(takeover.plan.cluster).contains(stream)
        }
        _ => copy_of(catalog, name).is_some(),
    }
}

/// Translates the stream name of one of the source's partitions. Returns `None` if its topic is not copied.
fn local_stream(catalog: &Catalog, stream: &str) -> Option<String> {
    let id = Index(stream.split_once('-')?.0.parse().ok()?);
    let partition = stream.rsplit_once('.')?.1.parse().ok()?;
    let candidates = catalog
        .topic_copies
        .topics
        .iter()
        .filter(|(_, copy)| copy.source_id == id);
    let mut topics = candidates.filter_map(|(name, _)| Some(copy_of(catalog, name)?.0));
    let topic = topics.find(|topic| partition < topic.partitions && topic.stream_with_id(id, partition) == stream)?;
    Some(topic.stream(partition))
}
