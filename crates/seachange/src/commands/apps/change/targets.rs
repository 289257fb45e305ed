//! Revert targets, which are the versions that `change revert --to` can restore.

use client::Admin;
use client::wire::{ChangeRecord, Stage};

use super::selector::Selector;
use crate::cli::exit::{CliError, Exit};

/// Returns an application's revertible changes among `changes`, newest first, each with the version that it restores.
fn of(changes: &[ChangeRecord], application: &str) -> Vec<(u64, u32)> {
    let switched = changes
        .iter()
        .filter(|change| change.application == application && change.stage == Stage::Switched);
    switched
        .rev()
        .filter_map(|change| Some((change.id, change.from?)))
        .collect()
}

fn list(targets: &[(u64, u32)]) -> String {
    Vec::from_iter(targets.iter().map(|(_, version)| version.to_string())).join(", ")
}

/// Describes an application's revert targets, if it has more than the previous version. `changes` is ordered by id.
pub(crate) fn describe(changes: &[ChangeRecord], application: &str) -> Option<String> {
    let targets = of(changes, application);
    (targets.len() > 1).then(|| {
        format!(
            "revert targets of {application}: versions {} (seachange change revert {application} --to VERSION)",
            list(&targets)
        )
    })
}

/// Requests the changes for [`describe`]. The description is optional, so errors are ignored.
pub(crate) async fn fetch_description(admin: &Admin, application: &str) -> Option<String> {
    describe(&admin.changes().await.ok()?.changes, application)
}

/// Returns the change to revert. Reverting more than one release requires `to`.
pub(super) async fn select(admin: &Admin, selector: &Selector, to: Option<u32>) -> anyhow::Result<u64> {
    let id = selector.switched(admin).await?;
    let Some(version) = to else {
        // A failed lookup must not prevent an urgent revert.
        if let Selector::Id(_) = selector
            && let Ok(listed) = admin.changes().await
        {
            require_newest(&listed.changes, id)?;
        }
        return Ok(id);
    };
    let name = admin.change(id).await?.application;
    let targets = of(&admin.changes().await?.changes, &name);
    let found = targets.iter().find(|(_, target)| *target == version);
    let remedy = match &targets[..] {
        [] => "It has none: deploy the previous code as a new version.".to_owned(),
        targets => format!("Its revert targets are: {}.", list(targets)),
    };
    let what = format!("version {version} is not a revert target of {name}");
    let (change, _) = found.ok_or_else(|| CliError::new(Exit::Blocked, what, remedy))?;
    Ok(*change)
}

fn require_newest(changes: &[ChangeRecord], id: u64) -> Result<(), CliError> {
    let Some(name) = changes.iter().find(|it| it.id == id).map(|it| &it.application) else {
        return Ok(());
    };
    let targets = of(changes, name);
    let Some((_, version)) = targets.iter().skip(1).find(|(change, _)| *change == id) else {
        return Ok(());
    };
    let what = format!("change {id} was not reverted, because later releases of {name} are based on it");
    let remedy = format!(
        "To revert them too: seachange change revert {name} --to {version}    To revert only the last: seachange change \
         revert {name}"
    );
    Err(CliError::new(Exit::Blocked, what, remedy))
}
