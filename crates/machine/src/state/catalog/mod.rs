//! The cluster's replicated metadata: applications and their versions, changes, nodes, modules and the level.
//!
//! The catalog is small and changes rarely, mostly through control entries. Readers share it as a whole.

use std::collections::{BTreeMap, BTreeSet};

use crate::apps::contract::CommandContract;
use crate::change::{decode_others, decode_upgrades, encode_others, encode_upgrades};
use crate::kafka::{Topic, replies_of};
use crate::log::codec::{Codec, Error, Reader};
use crate::security::access::AUDIT_STREAM;
use crate::tables::timers::failed_timers_of;
use crate::{
    Access, ArchiveSummary, Cause, Change, ChangeId, ClusterId, Code, CommandSchema, Contract, Conversions,
    DeclaredDifference, Digest, EventContract, Feature, Feeds, GroupId, Index, Indexes, Level, Manifest, MemberCatalog,
    Moves, NodeId, ReadError, Rehearsal, RehearsalPlan, SafeguardState, Safeguards, Security, Service, Setting,
    Skipped, TableId, TableIndex, TableMove, TimeMs, Version, feed_of, record,
};

/// The complete catalog as of one log index.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Catalog {
    /// Cluster-wide metadata. All other fields belong to one Raft group.
    pub cluster: ClusterCatalog,
    /// The Raft group that this catalog belongs to.
    pub group: GroupId,
    /// Applications by name.
    pub applications: BTreeMap<String, Application>,
    /// Changes by id, including the finished ones that are still retained.
    pub changes: BTreeMap<ChangeId, Change>,
    /// The voters, as of the last applied membership entry.
    pub voters: BTreeSet<NodeId>,
    /// Members that do not vote.
    pub learners: BTreeSet<NodeId>,
    /// Modules that are partly or completely uploaded.
    pub modules: BTreeMap<Digest, Module>,
    /// The next table's id.
    pub table_next: TableId,
    /// The safeguards of changes, and their state.
    pub guarded: BTreeMap<ChangeId, SafeguardState>,
    /// Applications that were removed and are not purged yet.
    pub removed: BTreeMap<String, Removed>,
    /// Rehearsals that have started.
    pub rehearsals: BTreeMap<ChangeId, Rehearsal>,
    /// Running and finished row conversions, by application.
    pub conversions: BTreeMap<String, Conversions>,
    /// Entries that were permanently skipped.
    pub skipped: BTreeMap<Index, Skipped>,
    /// The contracts of versions, by application.
    pub contracts: BTreeMap<String, BTreeMap<Version, Contract>>,
    /// The event version that each pinned consumer reads, by stream and consumer.
    pub pins: BTreeMap<String, BTreeMap<String, u16>>,
    /// Retired versions, by application. They were once active, and can no longer be called.
    pub retired: BTreeMap<String, BTreeSet<Version>>,
    /// Retained tables that the active version does not declare, by application.
    pub kept_tables: BTreeMap<String, BTreeMap<String, TableId>>,
    /// For each change, the voters that it does not wait for. A voter counts again once it reports.
    pub absent: BTreeMap<ChangeId, BTreeSet<NodeId>>,
    /// Secondary indexes, by application.
    pub indexes: BTreeMap<String, Indexes>,
    /// Enabled table feeds, by application.
    pub feeds: BTreeMap<String, Feeds>,
    /// Table moves, by application.
    pub moves: BTreeMap<String, Moves>,
    /// Tables with rows that expire.
    pub expiring: BTreeSet<TableId>,
    /// The hour of log time in which each table was last written. The coarse granularity keeps catalog updates rare.
    pub written: BTreeMap<TableId, TimeMs>,
    /// Plain topics, by name.
    pub topics: BTreeMap<String, Topic>,
    /// Summaries of the versions that were moved out of `applications` and `contracts`, by application.
    pub archived: BTreeMap<String, ArchiveSummary>,
}

/// The metadata that all Raft groups of a cluster share.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ClusterCatalog {
    /// The cluster's id, or zero before its first entry.
    pub id: ClusterId,
    /// The enabled level, or zero before the first entry.
    pub level: Level,
    /// Every node that was ever registered, by id.
    pub nodes: BTreeMap<NodeId, Node>,
    /// The next node's id.
    pub node_next: NodeId,
    /// Cluster-wide settings.
    pub settings: BTreeMap<Setting, u64>,
    /// Membership metadata.
    pub members: MemberCatalog,
    /// Whether this cluster or another one serves the clients.
    pub service: Service,
    /// Roles and tokens.
    pub access: Access,
    /// Connection security settings.
    pub security: Security,
}

impl Codec for Catalog {
    fn encode(&self, out: &mut Vec<u8>) {
        let Catalog {
            cluster,
            applications,
            changes,
            voters,
            learners,
            modules,
            table_next,
            // `encode_later` encodes the remaining fields.
            guarded: _,
            removed: _,
            rehearsals: _,
            conversions: _,
            skipped: _,
            contracts: _,
            pins: _,
            retired: _,
            kept_tables: _,
            absent: _,
            indexes: _,
            feeds: _,
            moves: _,
            expiring: _,
            written: _,
            topics: _,
            archived: _,
            group: _,
        } = self;
        cluster.id.encode(out);
        cluster.level.encode(out);
        applications.encode(out);
        encode_upgrades(changes, cluster.level, out);
        cluster.nodes.encode(out);
        voters.encode(out);
        learners.encode(out);
        modules.encode(out);
        table_next.encode(out);
        cluster.node_next.encode(out);
        self.encode_later(out);
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Error> {
        let (id, level) = (Codec::decode(reader)?, Codec::decode(reader)?);
        let (applications, changes) = (Codec::decode(reader)?, decode_upgrades(reader, level)?);
        let mut cluster = ClusterCatalog {
            id,
            level,
            nodes: Codec::decode(reader)?,
            ..ClusterCatalog::default()
        };
        let (voters, learners) = (Codec::decode(reader)?, Codec::decode(reader)?);
        let (modules, table_next) = (Codec::decode(reader)?, Codec::decode(reader)?);
        cluster.node_next = Codec::decode(reader)?;
        let mut catalog = Catalog {
            cluster,
            applications,
            changes,
            voters,
            learners,
            modules,
            table_next,
            guarded: decode_or_default(reader)?,
            removed: decode_or_default(reader)?,
            rehearsals: decode_or_default(reader)?,
            conversions: decode_or_default(reader)?,
            skipped: decode_or_default(reader)?,
            contracts: read_contracts(reader)?,
            pins: decode_or_default(reader)?,
            ..Catalog::default()
        };
        let schemas: OfVersions<Vec<CommandSchema>> = decode_or_default(reader)?;
        put_parts(&mut catalog.contracts, schemas, |contract, part| {
            contract.schemas = part
        });
        let differences: OfVersions<Vec<DeclaredDifference>> = decode_or_default(reader)?;
        put_parts(&mut catalog.contracts, differences, |contract, part| {
            contract.differences = part
        });
        (catalog.retired, catalog.kept_tables) = (decode_or_default(reader)?, decode_or_default(reader)?);
        catalog.absent = decode_or_default(reader)?;
        if reader.left() > 0 {
            catalog.changes.extend(decode_others(reader, level)?);
        }
        (catalog.cluster.settings, catalog.cluster.members) = (decode_or_default(reader)?, decode_or_default(reader)?);
        let indexes: OfVersions<Vec<TableIndex>> = decode_or_default(reader)?;
        put_parts(&mut catalog.contracts, indexes, |contract, part| {
            contract.indexes = part
        });
        catalog.indexes = decode_or_default(reader)?;
        catalog.feeds = decode_or_default(reader)?;
        let moves: OfVersions<Vec<TableMove>> = decode_or_default(reader)?;
        put_parts(&mut catalog.contracts, moves, |contract, part| contract.moves = part);
        catalog.moves = decode_or_default(reader)?;
        catalog.expiring = decode_or_default(reader)?;
        let configs: OfVersions<String> = decode_or_default(reader)?;
        put_parts(&mut catalog.contracts, configs, |contract, part| contract.config = part);
        catalog.written = decode_or_default(reader)?;
        let cluster = &mut catalog.cluster;
        (cluster.service, cluster.access) = (decode_or_default(reader)?, decode_or_default(reader)?);
        cluster.security = decode_or_default(reader)?;
        catalog.topics = decode_or_default(reader)?;
        let internal: OfVersions<BTreeSet<String>> = decode_or_default(reader)?;
        put_parts(&mut catalog.contracts, internal, |contract, part| {
            contract.internal = part
        });
        catalog.archived = decode_or_default(reader)?;
        catalog.group = GroupId::decode_trailing(reader)?;
        Ok(catalog)
    }
}

impl Catalog {
    /// Returns the number of later parts to encode, up to the last one that is not empty.
    fn later_parts_used(&self) -> usize {
        let any_contract = |has: fn(&Contract) -> bool| self.contracts.values().flat_map(BTreeMap::values).any(has);
        let some = [
            !self.guarded.is_empty(),
            !self.removed.is_empty(),
            !self.rehearsals.is_empty(),
            !self.conversions.is_empty(),
            !self.skipped.is_empty(),
            !self.contracts.is_empty(),
            any_contract(|contract| !contract.events.is_empty()),
            !self.pins.is_empty(),
            any_contract(|contract| !contract.schemas.is_empty()),
            any_contract(|contract| !contract.differences.is_empty()),
            !self.retired.is_empty(),
            !self.kept_tables.is_empty(),
            !self.absent.is_empty(),
            self.changes.values().any(|change| change.upgrade().is_none()),
            !self.cluster.settings.is_empty(),
            self.cluster.members != MemberCatalog::default(),
            any_contract(|contract| !contract.indexes.is_empty()),
            !self.indexes.is_empty(),
            !self.feeds.is_empty(),
            any_contract(|contract| !contract.moves.is_empty()),
            !self.moves.is_empty(),
            !self.expiring.is_empty(),
            any_contract(|contract| !contract.config.is_empty()),
            !self.written.is_empty(),
            self.cluster.service != Service::default(),
            self.cluster.access != Access::default(),
            self.cluster.security != Security::default(),
            !self.topics.is_empty(),
            any_contract(|contract| !contract.internal.is_empty()),
            !self.archived.is_empty(),
            self.group != GroupId::FIRST,
        ];
        some.iter().rposition(|some| *some).map_or(0, |place| place + 1)
    }

    /// Encodes the parts that were added after format 1. Empty parts at the end are omitted, so older catalogs keep their bytes.
    fn encode_later(&self, out: &mut Vec<u8>) {
        let parts: [Part<'_>; 30] = [
            &|out| self.guarded.encode(out),
            &|out| self.removed.encode(out),
            &|out| self.rehearsals.encode(out),
            &|out| self.conversions.encode(out),
            &|out| self.skipped.encode(out),
            &|out| parts(&self.contracts, Contract::of_commands).encode(out),
            &|out| parts(&self.contracts, |contract| contract.events.clone()).encode(out),
            &|out| self.pins.encode(out),
            &|out| parts(&self.contracts, |contract| contract.schemas.clone()).encode(out),
            &|out| parts(&self.contracts, |contract| contract.differences.clone()).encode(out),
            &|out| self.retired.encode(out),
            &|out| self.kept_tables.encode(out),
            &|out| self.absent.encode(out),
            &|out| encode_others(&self.changes, self.cluster.level, out),
            &|out| self.cluster.settings.encode(out),
            &|out| self.cluster.members.encode(out),
            &|out| parts(&self.contracts, |contract| contract.indexes.clone()).encode(out),
            &|out| self.indexes.encode(out),
            &|out| self.feeds.encode(out),
            &|out| parts(&self.contracts, |contract| contract.moves.clone()).encode(out),
            &|out| self.moves.encode(out),
            &|out| self.expiring.encode(out),
            &|out| parts(&self.contracts, |contract| contract.config.clone()).encode(out),
            &|out| self.written.encode(out),
            &|out| self.cluster.service.encode(out),
            &|out| self.cluster.access.encode(out),
            &|out| self.cluster.security.encode(out),
            &|out| self.topics.encode(out),
            &|out| parts(&self.contracts, |contract| contract.internal.clone()).encode(out),
            &|out| self.archived.encode(out),
        ];
        parts.iter().take(self.later_parts_used()).for_each(|part| part(out));
        self.group.encode_trailing(out);
    }
}

/// A function that encodes one part of the catalog.
type Part<'p> = &'p dyn Fn(&mut Vec<u8>);

/// Decodes a part that was appended to the format later. Returns the default if the input ends before that part.
fn decode_or_default<T: Codec + Default>(reader: &mut Reader<'_>) -> Result<T, Error> {
    match reader.left() {
        0 => Ok(T::default()),
        _ => Codec::decode(reader),
    }
}

type OfVersions<T> = BTreeMap<String, BTreeMap<Version, T>>;

/// Extracts one part from every contract. The parts are encoded separately because they were added to the format at
/// different times.
fn parts<T>(contracts: &OfVersions<Contract>, part: impl Fn(&Contract) -> T) -> OfVersions<T> {
    let of_versions = |versions: &BTreeMap<Version, Contract>| {
        let parts = versions.iter().map(|(version, contract)| (*version, part(contract)));
        parts.collect()
    };
    contracts
        .iter()
        .map(|(name, versions)| (name.clone(), of_versions(versions)))
        .collect()
}

fn put_parts<T>(contracts: &mut OfVersions<Contract>, parts: OfVersions<T>, put: impl Fn(&mut Contract, T)) {
    for (name, versions) in parts {
        let of_name = contracts.entry(name).or_default();
        for (version, part) in versions {
            put(of_name.entry(version).or_default(), part);
        }
    }
}

fn read_contracts(reader: &mut Reader<'_>) -> Result<OfVersions<Contract>, Error> {
    let commands: OfVersions<CommandContract> = decode_or_default(reader)?;
    let events: OfVersions<EventContract> = decode_or_default(reader)?;
    let mut contracts = OfVersions::new();
    put_parts(&mut contracts, commands, Contract::set_commands);
    put_parts(&mut contracts, events, |contract, part| contract.events = part);
    Ok(contracts)
}

/// The record of an application's removal from service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Removed {
    /// The entry that removed the application.
    pub index: Index,
    /// The log time of the removal.
    pub time: TimeMs,
    /// The version that was active.
    pub version: Version,
    /// The reason that the operator gave.
    pub reason: String,
}
record!(Removed {
    index,
    time,
    version,
    reason
});

/// An application that is installed, or whose installation was planned.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Application {
    /// The active version. `None` before the first switch and after removal.
    pub active: Option<Version>,
    /// Versions that are planned or have been active, except archived ones.
    pub versions: BTreeMap<Version, ApplicationVersion>,
    /// The active version's table ids, by name.
    pub tables: BTreeMap<String, TableId>,
    /// The change that can still be reverted, if any.
    pub reversible: Option<ChangeId>,
    /// The index of each switch, and the version that was active from the following entry.
    pub history: Vec<(Index, Version)>,
}
record!(Application {
    active,
    versions,
    tables,
    reversible,
    history
});

/// One version of an application.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ApplicationVersion {
    /// The declared commands, queries, tables and streams.
    pub manifest: Manifest,
    /// The location of the code.
    pub code: Code,
}
record!(ApplicationVersion { manifest, code });

/// A module that is being, or has been, uploaded through the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Module {
    /// The module's size in bytes.
    pub bytes_total: u64,
    /// The number of bytes received so far.
    pub bytes_here: u64,
    /// The log time of the most recent chunk.
    pub since: TimeMs,
}
record!(Module {
    bytes_total,
    bytes_here,
    since
});

/// A node as registered in the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Node {
    /// A random number generated when the node's data directory was created.
    pub nonce: u64,
    /// The name that the operator chose.
    pub name: String,
    /// `HOST:PORT` of the peer protocol.
    pub peer_address: String,
    /// `HOST:PORT` of HTTP and the client protocol.
    pub http_address: String,
    /// The highest level that the node's binary supports.
    pub level_max: Level,
    /// The binary's version string. Informational only.
    pub binary: String,
}
record!(Node {
    nonce,
    name,
    peer_address,
    http_address,
    level_max,
    binary
});

impl Application {
    /// Creates an application that has never had an active version.
    pub(crate) fn planned() -> Application {
        Application {
            active: None,
            versions: BTreeMap::new(),
            tables: BTreeMap::new(),
            reversible: None,
            history: Vec::new(),
        }
    }

    /// Returns whether `version` has ever been active.
    pub(crate) fn was_ever_active(&self, version: Version) -> bool {
        self.history.iter().any(|(_, number)| *number == version)
    }

    /// Returns the versions that have been active and are not archived, in ascending order.
    pub fn activated_versions(&self) -> impl DoubleEndedIterator<Item = &ApplicationVersion> {
        let numbers: BTreeSet<Version> = self.history.iter().map(|(_, number)| *number).collect();
        numbers.into_iter().filter_map(|number| self.versions.get(&number))
    }
}

impl Catalog {
    /// Returns the application's active version.
    #[must_use]
    pub fn active_version(&self, application: &str) -> Option<&ApplicationVersion> {
        let application = self.applications.get(application)?;
        application.versions.get(&application.active?)
    }

    /// Returns the error for a read from an application that has no active version.
    #[must_use]
    pub fn inactive_read_error(&self, name: &str) -> ReadError {
        let application = name.to_owned();
        match self.removed.get(name).cloned() {
            Some(removed) => ReadError::ApplicationRemoved { application, removed },
            None => ReadError::UnknownApplication(application),
        }
    }

    /// Returns the failure cause for a command to an application that has no active version.
    #[must_use]
    pub fn no_application(&self, name: &str) -> Cause {
        let removed = self.removed.get(name).cloned();
        let name = name.to_owned();
        Cause::UnknownApplication { name, removed }
    }

    /// Returns the id of every table that the catalog associates with an application, including index tables.
    #[must_use]
    pub fn tables_of(&self, name: &str) -> BTreeSet<TableId> {
        let now = self
            .applications
            .get(name)
            .into_iter()
            .flat_map(|application| application.tables.values());
        let upgrades = self.upgrades().filter(|(_, _, upgrade)| upgrade.application == name);
        let before = upgrades.flat_map(|(_, _, upgrade)| upgrade.tables_before.values());
        let kept = self.kept_tables.get(name).into_iter().flat_map(BTreeMap::values);
        let named = now.chain(before).chain(kept).copied();
        named.chain(self.tables_of_indexes(name)).collect()
    }

    /// Returns whether a table is retained for another version, and is not declared by the active one.
    pub(crate) fn keeps_rows(&self, application: &str, table: TableId) -> bool {
        let kept = self.kept_tables.get(application).into_iter().flatten();
        let running = self.running_change(application);
        let before = running.into_iter().flat_map(|(_, _, upgrade)| &upgrade.tables_before);
        let mut now = self
            .applications
            .get(application)
            .into_iter()
            .flat_map(|known| &known.tables);
        let mut elsewhere = kept.chain(before);
        elsewhere.any(|(_, id)| *id == table) && !now.any(|(_, id)| *id == table)
    }

    /// Returns whether any indexes, moves or expiring tables must be maintained on writes. Most clusters have none.
    #[inline]
    pub(crate) fn has_derived(&self) -> bool {
        !self.indexes.is_empty() || !self.moves.is_empty() || !self.expiring.is_empty()
    }

    /// Returns whether `voters` voters form a quorum.
    pub(crate) fn is_majority(&self, voters: usize) -> bool {
        voters * 2 > self.voters.len()
    }

    /// Returns a cluster-wide setting, or `None` if it is unset. Each node then uses its own flags.
    #[must_use]
    pub fn setting(&self, setting: Setting) -> Option<u64> {
        self.cluster.settings.get(&setting).copied()
    }

    /// Returns whether a stream exists, because a version declares it, or because it is a built-in stream or an enabled
    /// feed.
    #[must_use]
    pub fn has_stream(&self, stream: &str) -> bool {
        if stream == AUDIT_STREAM {
            return self.has(Feature::Access);
        }
        let application = stream.split('.').next().unwrap_or_default();
        if self.applications.contains_key(application) && stream == failed_timers_of(application) {
            return true;
        }
        if self.applications.contains_key(application) && stream == replies_of(application) {
            return self.has(Feature::Topics);
        }
        let feeds = self.feeds.get(application).into_iter().flat_map(BTreeMap::values);
        if feeds
            .into_iter()
            .any(|feed| feed_of(application, &feed.table) == stream)
        {
            return true;
        }
        let archived = self.archived.get(application);
        if archived.is_some_and(|summary| summary.streams.contains(stream)) {
            return true;
        }
        self.applications.get(application).is_some_and(|application| {
            application
                .versions
                .values()
                .any(|version| version.manifest.streams.iter().any(|name| name == stream))
        })
    }

    /// Returns the names of the streams that any application version declares.
    pub fn streams(&self) -> impl Iterator<Item = &str> {
        let versions = self
            .applications
            .values()
            .flat_map(|application| application.versions.values());
        let archived = self.archived.values().flat_map(|summary| &summary.streams);
        let declared = versions.flat_map(|version| &version.manifest.streams);
        declared.chain(archived).map(String::as_str)
    }

    /// Returns the earliest log time at which an unconfirmed change is reverted automatically.
    #[must_use]
    pub fn deadline(&self) -> Option<TimeMs> {
        self.guarded.values().filter_map(|guarded| guarded.deadline).min()
    }

    /// Returns whether any rehearsal window is open.
    #[must_use]
    pub fn is_rehearsing(&self) -> bool {
        self.rehearsals.values().any(|rehearsal| rehearsal.open.is_some())
    }

    /// Returns a change's rehearsal plan, if it has one.
    #[must_use]
    pub fn rehearsal_plan(&self, change: ChangeId) -> Option<&RehearsalPlan> {
        self.safeguards(change)?.rehearse.as_ref()
    }

    /// Returns a change's safeguards, if it has any.
    #[must_use]
    pub fn safeguards(&self, change: ChangeId) -> Option<&Safeguards> {
        Some(&self.guarded.get(&change)?.safeguards)
    }

    /// Returns the application's revertible change, if that change has safeguards.
    #[must_use]
    pub fn guard_of(&self, application: &str) -> Option<(ChangeId, &SafeguardState)> {
        let id = self.applications.get(application)?.reversible?;
        Some((id, self.guarded.get(&id)?))
    }

    /// Returns whether the change is reverted automatically when its new version traps.
    #[must_use]
    pub fn reverts_on_trap(&self, change: ChangeId) -> bool {
        self.guarded
            .get(&change)
            .is_some_and(|guarded| guarded.safeguards.revert_on_trap)
    }

    /// Returns a node's name, or its id if the node is not registered.
    #[must_use]
    pub fn node_name(&self, node: NodeId) -> String {
        match self.cluster.nodes.get(&node) {
            Some(known) => known.name.clone(),
            None => format!("node {node}"),
        }
    }
}
