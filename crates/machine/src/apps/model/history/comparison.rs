//! Finds the migrations of one history that another lacks.

use std::collections::{BTreeMap, BTreeSet};

use super::{Entry, Head, Sequences};
use crate::{DataMigration, MigrationHistory};

/// Returns the migrations of `next` that follow those of `applied`.
///
/// # Errors
/// Returns the reason and the remedy if `next` does not continue `applied`.
pub fn pending_migrations<'h>(
    applied: &MigrationHistory,
    next: &'h MigrationHistory,
) -> Result<Vec<&'h DataMigration>, String> {
    let (old, new) = (Sequences::of(applied), Sequences::of(next));
    let mut positions = BTreeMap::new();
    for subject in BTreeSet::from_iter(old.subjects().chain(new.subjects())) {
        let heads = new.heads(subject);
        let found = heads.iter().position(|it| it.identity == old.last(subject).identity);
        positions.insert(
            subject,
            found.ok_or_else(|| divergence(subject, old.heads(subject), heads))?,
        );
    }
    let position = |subject: &String| positions.get(subject).copied().unwrap_or_default();
    let is_pending = |entry: &&Entry<'_>| {
        let mut subjects = entry.migration.subjects().into_iter();
        subjects.any(|it| entry.follows[&it] >= position(&it))
    };
    let mut pending = Vec::new();
    for entry in new.entries.iter().filter(is_pending) {
        if let Some((table, _)) = entry.follows.iter().find(|(table, at)| **at < position(table)) {
            return Err(format!(
                "migration {} reads table {table} as it was before the applied migration {}. List it after that migration, \
                 and adapt its functions",
                entry.migration.name,
                old.last(table).migration
            ));
        }
        pending.push(entry.migration);
    }
    Ok(pending)
}

fn describe(subject: &str) -> String {
    match subject.split_once('/') {
        Some((carriers, command)) => format!("the {carriers} of command {command}"),
        None => format!("table {subject}"),
    }
}

/// Explains why a subject's heads `next` do not include the last of `applied`.
fn divergence(subject: &str, applied: &[Head], next: &[Head]) -> String {
    let (subject, is_applied) = (describe(subject), |head: &Head| {
        applied.iter().any(|it| it.identity == head.identity)
    });
    let last = applied.last().map_or("", |it| &it.migration);
    // Only the applied baseline can hide the common migration.
    let common = next.iter().rposition(is_applied);
    let is_earlier = common.map_or_else(
        || next.last().is_some_and(|it| it.migration < applied[0].migration),
        |common| common + 1 == next.len(),
    );
    if is_earlier {
        return format!(
            "it expects an earlier layout of {subject}, because it lacks the applied migration {last}. Add that migration. To \
             return to the earlier layout, revert the change, or if it is finalized, also add a migration that undoes it \
             (seachange app migration undo {last})"
        );
    }
    if common.is_none() && next[0].migration.as_str() > last {
        return format!(
            "its baseline includes the migration {} of {subject}, which has not been applied. First deploy a version that \
             still lists that migration",
            next[0].migration
        );
    }
    let own = &next[common.map_or(0, |it| it + 1)];
    let rival = common.and_then(|common| {
        applied
            .iter()
            .skip_while(|it| it.identity != next[common].identity)
            .nth(1)
    });
    match rival.map_or(last, |it| &it.migration) {
        rival if rival == own.migration => format!(
            "the histories have diverged, because the applied migration {rival} of {subject} had other tables, or followed \
             other migrations. Restore its declaration, and make the change in a new migration"
        ),
        rival => format!(
            "the histories have diverged, because the cluster has applied the migration {rival} to {subject}, where this \
             version has {}. List the applied migrations first and unchanged, and adapt the new ones to their result",
            own.migration
        ),
    }
}

/// Describes a missing migration that depends on another, and the place at which to split the release.
pub(crate) fn dependency(pending: &[&DataMigration]) -> Option<String> {
    for (position, later) in pending.iter().enumerate() {
        for earlier in &pending[..position] {
            if let Some(table) = shared_table(earlier, later).or_else(|| shared_table(later, earlier)) {
                return Some(format!(
                    "the migrations {} and {} both use table {table}, and one upgrade cannot run both. First deploy and \
                     finalize a version whose last migration is {}",
                    earlier.name,
                    later.name,
                    pending[position - 1].name
                ));
            }
        }
    }
    None
}

/// Returns a table that `writer` converts, and that the steps or renames of `user` read or replace.
fn shared_table<'m>(writer: &DataMigration, user: &'m DataMigration) -> Option<&'m String> {
    let converted = writer.subjects();
    let mut used = user.read_tables().into_iter().chain(user.replaced_tables());
    used.find(|it| converted.contains(*it))
}
