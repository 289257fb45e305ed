//! The warning about a revert without remainders, for nodes of a release that does not send it.

use client::Admin;
use client::wire::ChangeRecord;
use machine::Feature;

/// Returns a warning if a change converts or moves rows below level 4. Call this before the revert, which removes the
/// records of the moves. A revert is urgent, so errors are ignored.
pub(super) async fn warning(admin: &Admin, change: &ChangeRecord) -> Option<String> {
    let (level, required) = (admin.level().await.ok()?.level, Feature::Remainders.level().0);
    let from = change.from.filter(|_| level < required)?;
    let app = admin.app(&change.application).await.ok()?;
    let tables = |version| {
        Some(
            &app.versions
                .iter()
                .find(|it| it.manifest.version == version)?
                .manifest
                .tables,
        )
    };
    let (old, new) = (tables(from)?, tables(change.to)?);
    let is_reshaped = old
        .iter()
        .any(|old| new.iter().any(|new| new.name == old.name && new.shape != old.shape));
    (is_reshaped || app.moves.iter().any(|it| it.change == change.id)).then(|| {
        format!(
            "change {} can lose values, because the cluster is below level {required}. Rows that version {} wrote lose \
             the values that version {from} cannot represent, and the fields that the upgrade dropped",
            change.id, change.to
        )
    })
}
