//! Writes that keep the digest of all rows current.

use crate::{Row, RowHash, StateDigest, StateError, StateTxn, TableId};

/// Replaces a row in the state and updates the digest. Deletes the row if `row` is `None`.
pub(crate) fn replace_row(
    digest: &mut StateDigest,
    txn: &mut dyn StateTxn,
    table: TableId,
    key: &[u8],
    row: Option<Row>,
) -> Result<(), StateError> {
    let row = row.map(|row| {
        let hash = RowHash::of(table, key, &row);
        (row, hash)
    });
    let added = row.as_ref().map(|(_, hash)| *hash);
    let removed = txn.replace(table, key, row)?;
    added.into_iter().for_each(|hash| digest.add(hash));
    removed.into_iter().for_each(|hash| digest.remove(hash));
    Ok(())
}
