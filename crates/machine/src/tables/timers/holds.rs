//! Starts a hold when the expiry rules of a collection change, and ends it when the recomputation is complete.
//!
//! Changes are detected by comparing configurations, so every cause is covered: a switch, a revert, and the raise to
//! level 3.

use std::collections::{BTreeMap, BTreeSet};

use crate::command::buffer::{effective_expiry, expiry_time, has_holds};
use crate::command::tables::Tables;
use crate::log::codec::Codec;
use crate::state::machine::{Machine, World};
use crate::state::system::decode;
use crate::tables::model::json::{self, Items, quoted};
use crate::tables::model::timers::holds::{
    CHUNKS_TABLE, HISTORY, HOLDS, Hold, RuleChange, Scope, number, parse_number,
};
use crate::tables::model::timers::{Due, TIMER_TABLE, due_key, key_of, load_timer, next_due, parts, row_of};
use crate::tables::timers::application_of;
use crate::{DOCUMENTS, Index, StateError, StateRead, Stop, TIMERS, TimeMs, Version, record};

/// The key of [`KnownRules`] in the timer table.
const KNOWN_RULES: &[u8] = &[5];
/// The member of a collection's rules that marks it as permanently dropped.
const DROPPED: &str = "/dropped";

/// The expiry rules as of the last comparison. The rules of a dropped collection are retained until it is purged.
#[derive(Debug)]
struct KnownRules {
    /// The switch or revert that was compared last. It is encoded first, so it can be checked without decoding the
    /// rest.
    switch: (Index, Version),
    collections: BTreeMap<String, Rules>,
}
record!(KnownRules { switch, collections });

#[derive(Debug, Default, Clone)]
struct Rules {
    expire_after_ms: Option<u64>,
    /// `None` if versions are retained indefinitely, and 0 if none are retained.
    versions_for_ms: Option<u64>,
    /// Every `expire_after_ms` that the collection had below level 3, when rows did not record the origin of their
    /// expiry time.
    legacy: BTreeSet<u64>,
    is_dropped: bool,
}
record!(Rules {
    expire_after_ms,
    versions_for_ms,
    legacy,
    is_dropped
});

impl Rules {
    fn parse(rules: &[u8]) -> Rules {
        let has_versions = number(rules, "versions") > Some(0);
        Rules {
            expire_after_ms: number(rules, "expire_after_ms"),
            versions_for_ms: number(rules, "versions_for_ms").or((!has_versions).then_some(0)),
            ..Rules::default()
        }
    }
}

/// Returns the members of a configuration by name.
fn members(config: &str) -> BTreeMap<String, &[u8]> {
    let members = Items::of(config.as_bytes().trim_ascii_start());
    let name = |quoted| String::from_utf8(json::text(quoted)?.into_owned()).ok();
    members.filter_map(|it| Some((name(it.name)?, it.value))).collect()
}

/// Returns the name and content of each hold that has a recomputation timer.
fn holds(state: &dyn StateRead) -> Result<Vec<(Vec<u8>, Hold)>, StateError> {
    let mut holds = Vec::new();
    state.scan(TIMER_TABLE, &[HOLDS], Some(&[HOLDS + 1]), false, &mut |key, row| {
        if Scope::of_timer(&key[1..]).is_some() {
            holds.push(decode(key, &row.document).map(|hold| (key[1..].to_vec(), hold)));
        }
        true
    })?;
    holds.into_iter().collect()
}

impl Machine {
    /// Starts holds and recomputations if the active version of `documents` has changed since the last call.
    pub(crate) fn follow_expiry_rules(&mut self, index: Index, world: &mut World<'_>) -> Result<(), Stop> {
        if self.catalog.active_version(DOCUMENTS).is_none() || !has_holds(&self.catalog, DOCUMENTS) {
            return Ok(());
        }
        let switch = self.last_switch(DOCUMENTS);
        let known = world.txn.get(TIMER_TABLE, KNOWN_RULES)?.map(|row| row.document);
        if known
            .as_ref()
            .is_some_and(|known| known.starts_with(&switch.to_bytes()))
        {
            return Ok(());
        }
        let known = known.map(|known| decode::<KnownRules>(KNOWN_RULES, &known));
        let known = known.transpose()?.map(|known| known.collections);
        let collections = self.compare_rules(index, known, world)?;
        let known = KnownRules { switch, collections };
        self.replace(KNOWN_RULES, Some(known.to_bytes().into()), world)?;
        self.update_holds(world)
    }

    /// Compares `known` with the active rules, and records each difference in a hold. Returns the rules for the next
    /// comparison.
    fn compare_rules(
        &mut self,
        index: Index,
        known: Option<BTreeMap<String, Rules>>,
        world: &mut World<'_>,
    ) -> Result<BTreeMap<String, Rules>, Stop> {
        let catalog = self.catalog.clone();
        let Some(tables) = Tables::of(&catalog, DOCUMENTS) else {
            return Ok(BTreeMap::new());
        };
        let config = members(tables.contract().map_or("", |contract| &contract.config));
        let can_expire = |table: &str| tables.id(table).is_some_and(|id| catalog.expiring.contains(&id));
        // Below level 3, a rule change did not affect existing documents, and expired documents were readable until
        // their deletion. The first comparison therefore uses time 0, so that it treats no document as already expired.
        let is_first = known.is_none();
        let time = if is_first { TimeMs(0) } else { self.position.time };
        let change = |lifetime_ms, added_ms| RuleChange {
            index,
            time,
            lifetime_ms,
            added_ms,
            last_time: time,
        };
        let (known, mut active) = (known.unwrap_or_else(|| self.legacy_rules()), BTreeMap::new());
        let names = tables.version.manifest.tables.iter().map(|table| table.name.as_str());
        for name in names.filter(|name| ![HISTORY, CHUNKS_TABLE].contains(name)) {
            let now = Rules::parse(config.get(name).copied().unwrap_or_default());
            let before = known.get(name);
            let legacy = before.map(|before| before.legacy.clone()).unwrap_or_default();
            let has_changed = if is_first {
                legacy.iter().any(|rule| Some(*rule) != now.expire_after_ms)
            } else {
                before.is_none_or(|before| before.is_dropped || before.expire_after_ms != now.expire_after_ms)
            };
            // After a takeover, copied rows can have expiry times from a former rule although this cluster's rule is
            // unchanged.
            let timer = config
                .get(TIMERS)
                .and_then(|timers| json::member(timers, &Scope::Documents(name).name()));
            let is_requested = !is_first && timer.is_some_and(|timer| json::value(timer) != b"null");
            if (has_changed || is_requested) && can_expire(name) {
                let listed = config.get(&format!("/former/{name}")).copied().unwrap_or_default();
                let mut former = legacy.clone();
                former.extend(Items::of(listed).filter_map(|rule| parse_number(rule.value)));
                former.extend(before.and_then(|before| before.expire_after_ms));
                self.add_change(Scope::Documents(name), change(now.expire_after_ms, 0), former, world)?;
            }
            if let Some(before @ 1..) = before.and_then(|before| before.versions_for_ms)
                && now.versions_for_ms.is_none_or(|now| now > before)
                && can_expire(HISTORY)
            {
                let change = change(now.versions_for_ms, now.versions_for_ms.map_or(0, |now| now - before));
                self.add_change(Scope::Versions(name), change, BTreeSet::new(), world)?;
            }
            active.insert(name.to_owned(), Rules { legacy, ..now });
        }
        let is_dropped = |name: &str| tables.id(name).is_none() && catalog.retained_table(DOCUMENTS, name).is_some();
        for (name, mut rules) in known.into_iter().filter(|(name, _)| is_dropped(name)) {
            rules.is_dropped = true;
            active.insert(name, rules);
        }
        Ok(active)
    }

    /// Collects [`Rules::legacy`] from the stored versions.
    fn legacy_rules(&self) -> BTreeMap<String, Rules> {
        let mut past = BTreeMap::<_, Rules>::new();
        let contracts = self.catalog.contracts.get(DOCUMENTS);
        for contract in contracts.into_iter().flat_map(BTreeMap::values) {
            for (name, rules) in members(&contract.config) {
                let legacy = &mut past.entry(name).or_default().legacy;
                legacy.extend(number(rules, "expire_after_ms"));
            }
        }
        past
    }

    /// Adds a change to a hold, and cancels its recomputation so that [`Machine::update_holds`] restarts it from the
    /// first row.
    fn add_change(
        &mut self,
        scope: Scope<'_>,
        change: RuleChange,
        former_rules: BTreeSet<u64>,
        world: &mut World<'_>,
    ) -> Result<(), Stop> {
        let mut hold = scope.load(&*world.txn)?.unwrap_or_default();
        hold.add(change);
        hold.former_rules.extend(former_rules);
        self.replace(&scope.key(), Some(hold.to_bytes().into()), world)?;
        self.cancel_recomputation(scope, world)
    }

    fn cancel_recomputation(&mut self, scope: Scope<'_>, world: &mut World<'_>) -> Result<(), Stop> {
        let name = scope.name();
        if let Some((due, _)) = load_timer(&*world.txn, &key_of(DOCUMENTS, name.as_bytes()))? {
            self.cancel_timer(DOCUMENTS, name.as_bytes(), due, world)?;
        }
        Ok(())
    }

    /// Sets the timer that recomputes a scope's expiry times, unless that timer is already pending. The `documents`
    /// module of release 0.2.0 lacks the timer's command, so the timer is not set until the module has been upgraded.
    fn start_recomputation(&mut self, scope: Scope<'_>, world: &mut World<'_>) -> Result<(), Stop> {
        let (command, collection, options) = match scope {
            Scope::Documents(collection) => ("recompute_expiry", collection, r#","shorten":false"#),
            Scope::Versions(collection) => ("extend_versions", collection, ""),
            Scope::Files => return Ok(()),
        };
        let name = scope.name();
        let by_key = key_of(DOCUMENTS, name.as_bytes());
        let version = self.catalog.active_version(DOCUMENTS);
        let can_run = version.is_some_and(|version| version.manifest.command(command).is_some());
        if !can_run || world.txn.get(TIMER_TABLE, &by_key)?.is_some() {
            return Ok(());
        }
        // The timer must not be due in the current entry, because the node has already checked that it has the code for
        // this entry's timers.
        let due = TimeMs(self.position.time.0.saturating_add(1));
        let payload = format!(
            r#"{{"collection":{},"timer":{}{options}}}"#,
            quoted(collection),
            quoted(&name)
        );
        let timer = format!(r#"{{"at_ms":{},"command":"{command}","payload":{payload}}}"#, due.0);
        self.store_timer(&by_key[1..], &row_of(due, timer.as_bytes()), world)
    }

    /// Ensures that each hold has a recomputation timer, ends the holds that cover no rows, and derives the hold on
    /// file chunks from the remaining holds.
    pub(super) fn update_holds(&mut self, world: &mut World<'_>) -> Result<(), Stop> {
        let catalog = self.catalog.clone();
        // A removed application keeps its holds and their timers. Reinstalling it activates a version, which calls this
        // function again.
        let Some(tables) = Tables::of(&catalog, DOCUMENTS) else {
            return Ok(());
        };
        let config = tables.contract().map_or("", |contract| &contract.config).as_bytes();
        let is_being_deleted = |name| json::member(config, name).is_some_and(|it| json::member(it, DROPPED).is_some());
        let mut changes: Vec<RuleChange> = Vec::new();
        for (name, hold) in &holds(&*world.txn)? {
            let Some(scope) = Scope::of_timer(name) else { continue };
            if let Scope::Documents(collection) = scope
                && (tables.id(collection).is_none() || is_being_deleted(collection))
            {
                // A dropped collection keeps its hold, and its expiry times are recomputed if it is created again. A
                // collection that is being deleted permanently has no retained table, so its hold ends.
                self.cancel_recomputation(scope, world)?;
                let mut has_rows = false;
                if let Some(table) = catalog.retained_table(DOCUMENTS, collection) {
                    world.txn.scan(table, b"", None, false, &mut |_, _| {
                        has_rows = true;
                        false
                    })?;
                }
                if !has_rows {
                    self.replace(&scope.key(), None, world)?;
                    continue;
                }
            } else {
                self.start_recomputation(scope, world)?;
            }
            changes.extend(&hold.changes);
        }
        let files = changes.into_iter().reduce(RuleChange::merge).map(|change| Hold {
            changes: vec![change],
            ..Hold::default()
        });
        self.replace(&Scope::Files.key(), files.map(|hold| hold.to_bytes().into()), world)?;
        self.timer_next = next_due(&*world.txn)?;
        Ok(())
    }

    /// Ends a hold if its timer has just been applied without scheduling another page. A hold survives a timer that
    /// fails, is refused or is cancelled.
    pub(super) fn end_hold(&mut self, application: &str, key: &[u8], world: &mut World<'_>) -> Result<(), Stop> {
        if has_holds(&self.catalog, application)
            && let Some(scope) = Scope::of_timer(key)
            && world.txn.get(TIMER_TABLE, &key_of(application, key))?.is_none()
        {
            self.replace(&scope.key(), None, world)?;
            self.update_holds(world)?;
        }
        Ok(())
    }

    /// Postpones a row's deletion if a hold has extended the row's expiry time. Returns whether the deletion was
    /// postponed.
    pub(super) fn postpone_if_held(&mut self, timer: &Due, world: &mut World<'_>) -> Result<bool, Stop> {
        let (application, table) = application_of(&timer.owner);
        let Some(table) = table.filter(|_| has_holds(&self.catalog, application)) else {
            return Ok(false);
        };
        let Some(row) = world.txn.get(TIMER_TABLE, &key_of(&timer.owner, &timer.key))? else {
            return Ok(false);
        };
        let at = effective_expiry(&*world.txn, &self.catalog, table, &timer.key, &row.document)?;
        let is_held = at != expiry_time(&row.document) && at.is_none_or(|at| at > self.position.time);
        if let Some((_, document)) = parts(&row.document).filter(|_| is_held) {
            self.replace(&due_key(timer.at, &timer.owner, &timer.key), None, world)?;
            self.postpone(timer, &document, world)?;
        }
        Ok(is_held)
    }

    /// Deletes the holds and rules of a purged application.
    pub(super) fn forget_holds(&mut self, application: &str, world: &mut World<'_>) -> Result<(), Stop> {
        if has_holds(&self.catalog, application) {
            for (name, _) in holds(&*world.txn)? {
                self.replace(&[&[HOLDS], &name[..]].concat(), None, world)?;
            }
            self.replace(&Scope::Files.key(), None, world)?;
            self.replace(KNOWN_RULES, None, world)?;
        }
        Ok(())
    }
}
