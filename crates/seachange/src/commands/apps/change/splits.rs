//! Warnings about table splits that the cluster cannot check for partial rows before a revert.
//!
//! The cluster tracks partial rows only from [`Feature::PartialRows`]. The behavior of the state machine at earlier
//! levels cannot be changed, so the client derives the warning from the records that every release serves.

use std::collections::BTreeMap;

use client::Admin;
use client::wire::{ApplicationInfo, ChangeRecord, MoveSpec};
use machine::Feature;

/// Returns a warning for each table that `change` splits, unless the cluster has tracked partial rows since the switch.
///
/// Call this before the revert, which removes the records of the moves.
pub(super) async fn warnings(admin: &Admin, change: &ChangeRecord) -> Result<Vec<String>, client::Error> {
    if change.from.is_none() || change.stage.is_final() {
        return Ok(Vec::new());
    }
    let app = admin.app(&change.application).await?;
    let splits = splits(&app, change);
    if splits.is_empty() {
        return Ok(Vec::new());
    }
    let Some(reason) = untracked_reason(admin, change.switch_index.unwrap_or(u64::MAX)).await? else {
        return Ok(Vec::new());
    };
    let (id, name) = (change.id, &app.name);
    let describe = |(table, parts): (&str, Vec<&str>)| {
        format!(
            "warning: a revert of change {id} can restore partial documents in table {table}, which the change split into the \
             tables {}. A row that was deleted from only some of them returns without the deleted fields. The cluster cannot find \
             all such rows, because {reason}. Before a revert, compare the keys of those tables. After it, run \
             `seachange scan {name} {table}`, and delete or rewrite the documents that lack fields.",
            parts.join(", ")
        )
    };
    Ok(splits.into_iter().map(describe).collect())
}

/// Returns the warning to print if a change was reverted, but looking up its table splits failed.
pub(super) fn lookup_failed(change: u64, error: &client::Error) -> String {
    format!(
        "warning: could not determine whether change {change} split a table: {error}. If it did, the revert may have restored \
         partial documents. Check the table with `seachange scan`, and delete or rewrite the documents that lack fields."
    )
}

/// Maps each table that `change` splits to the tables that hold its parts.
fn splits<'a>(app: &'a ApplicationInfo, change: &ChangeRecord) -> BTreeMap<&'a str, Vec<&'a str>> {
    let mut targets = BTreeMap::<&str, Vec<&str>>::new();
    for record in app.moves.iter().filter(|record| record.change == change.id) {
        targets.entry(&record.from).or_default().push(&record.to);
    }
    let version = app.versions.iter().find(|it| it.manifest.version == change.to);
    let is_whole = |spec: &MoveSpec| spec.fields.is_empty() && spec.document.is_none() && spec.query.is_none();
    // A table whose moves all copy whole rows is not split, so a revert cannot leave its rows incomplete.
    let is_copied =
        |table: &str| version.is_some_and(|it| it.moves.iter().all(|spec| spec.from != table || is_whole(spec)));
    targets.retain(|table, parts| parts.len() > 1 && !is_copied(table));
    targets
}

/// Returns why deletions after the entry `switch` may be untracked, or `None` if the cluster has tracked all of them.
async fn untracked_reason(admin: &Admin, switch: u64) -> Result<Option<String>, client::Error> {
    let (info, required) = (admin.level().await?, Feature::PartialRows.level().0);
    if info.level < required {
        let level = info.level;
        return Ok(Some(format!(
            "the check requires level {required} and the cluster is at level {level}"
        )));
    }
    let enables = |from, to| from < required && required <= to;
    if let Some(raise) = info.raised.iter().find(|raise| enables(raise.from, raise.to)) {
        return Ok((raise.index > switch).then(|| format!("the change switched before level {required} was enabled")));
    }
    // The cluster discards the oldest ended changes first. If it still has a change that ended before the switch, it
    // would also still have any level raise that came after the switch.
    let ended_earlier =
        |it: &ChangeRecord| it.stage.is_final() && it.history.last().is_some_and(|last| last.index <= switch);
    let is_tracked = admin.changes().await?.changes.iter().any(ended_earlier);
    Ok((!is_tracked).then(|| format!("the change may have switched before level {required} was enabled")))
}
