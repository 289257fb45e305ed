//! Reads the remainders of reverted steps.

use bytes::Bytes;

use super::run::{Run, step_runs};
use crate::command::buffer::{RowBuffer, RowId};
use crate::command::remainders::{self, Remainders};
use crate::tables::model::remainders::patch::pointer_to;
use crate::tables::model::steps::Value;
use crate::tables::model::steps::ledger::GroupKey;
use crate::tables::model::steps::remainder::StepRemainder;
use crate::tables::model::steps::spec::Layout;
use crate::{Misuse, TableId};

pub(crate) fn step_remainder(
    buffer: &RowBuffer<'_>,
    run: Run<'_>,
    key: &[u8],
) -> Result<Option<StepRemainder>, Misuse> {
    if remainders::has_records(buffer, run.store)? {
        remainders::read_record(buffer, run.store, key)
    } else {
        Ok(None)
    }
}

/// Returns the reverted steps that convert a row, each with the key of that row's remainder. It calls no code, because
/// the table may belong to no version.
pub(crate) fn reverted_steps<'a>(
    buffer: &RowBuffer<'a>,
    table: TableId,
    key: &[u8],
) -> Result<Vec<(Run<'a>, Vec<u8>)>, Misuse> {
    let mut found = Vec::new();
    for run in step_runs(buffer).filter(|it| it.running.is_none()) {
        for (name, _) in run.bound.converted(Layout::Old).filter(|(_, id)| *id == table) {
            let value = buffer.row(table, key)?.map(|it| Value {
                document: it.document,
                expires: None,
            });
            let id = run.group_id(
                Layout::Old,
                &(name.clone(), Bytes::copy_from_slice(key)),
                value.as_ref(),
            );
            found.extend(id.map(|id| (run, StepRemainder::key_of(&GroupKey::new(Layout::Old, &id)))));
        }
    }
    Ok(found)
}

/// Copies the values of reverted steps to the displaced values of the row `to`, which replaces the row `from`.
pub(crate) fn copy_reverted_steps(
    buffer: &mut RowBuffer<'_>,
    remainders: &mut Remainders,
    from: RowId<'_>,
    to: RowId<'_>,
) -> Result<(), Misuse> {
    for (run, record) in reverted_steps(buffer, from.id, from.key)? {
        for ((table, key), mut item) in step_remainder(buffer, run, &record)?.unwrap_or_default().items() {
            if key != from.key {
                item.pointer
                    .insert_str(0, &pointer_to("", &String::from_utf8_lossy(&key)));
            }
            remainders.displace(buffer, to, &table, run.store.version, &[item])?;
        }
    }
    Ok(())
}
