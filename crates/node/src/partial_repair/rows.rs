//! Fills the gaps of a state with rows from the sources, until the digest matches.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use machine::log::codec::Codec;
use machine::{CheckpointMeta, Index, NODE_TABLE, Row, RowSums};
use store::state::{Patch, RowRange};

use super::messages::{Page, PageRow, Request, Version};
use super::provider::BASES;
use super::sources::{OWN, Sources};
use crate::storage::checkpoint;
use crate::storage::repair::RepairError;

/// The indexes at which the repaired state may be. The row with the index may itself be in a gap.
pub struct Target {
    /// The index of the damaged checkpoint, if it is readable.
    pub own: Option<Index>,
    /// The committed indexes from which the log continues.
    pub continued: RangeInclusive<Index>,
}

/// Completes and finishes the patch. Blocks.
pub async fn fill(mut patch: Patch, target: &Target, sources: &mut Sources) -> Result<(), RepairError> {
    let (view, mut known) = (patch.view()?, RowSums::default());
    view.rows(&mut |table, key, row| {
        known.add(table, key, row);
        true
    })?;
    let own = target.own;
    drop(view);
    if patch.gaps().is_empty() && matches_digest(&mut patch, target, &known, &BTreeSet::new())? {
        return Ok(patch.finish()?);
    }
    // Most ranges have not changed between two checkpoints, so the members' rows are first tried as they are.
    let mut versions = vec![Version { base: 0, index: None }];
    versions.extend((u64::from(own.is_none())..BASES).map(|base| Version { base, index: own }));
    for version in versions {
        for first in 0..sources.count() {
            let mut attempt = Attempt {
                patch: &mut patch,
                sums: known,
                node_rows_at: BTreeSet::new(),
            };
            let is_complete = attempt.fill(sources, version, first).await?;
            let Attempt { sums, node_rows_at, .. } = attempt;
            if is_complete && matches_digest(&mut patch, target, &sums, &node_rows_at)? {
                return Ok(patch.finish()?);
            }
            if sums != known || !node_rows_at.is_empty() {
                patch.clear_gaps()?;
            }
        }
    }
    let at = own.map_or_else(|| "this node's checkpoint".to_owned(), |index| format!("entry {index}"));
    let unreachable = String::from_iter(sources.unreachable().iter().map(|reason| format!(" ({reason})")));
    Err(RepairError::Peer(format!(
        "No member has the damaged rows as of {at}{unreachable}. The files are unchanged. Start any member that is down, or else \
         restore a backup: seachange restore --from BACKUP --data NEW"
    )))
}

/// `node_rows_at` has the index of each page with node-local rows. No checksum covers those, but they are equal at one index.
fn matches_digest(
    patch: &mut Patch,
    target: &Target,
    sums: &RowSums,
    node_rows_at: &BTreeSet<Option<Index>>,
) -> Result<bool, RepairError> {
    let view = patch.view()?;
    let Ok(Some(meta)) = CheckpointMeta::of(&*view) else {
        return Ok(false);
    };
    Ok(
        (target.own == Some(meta.applied) || target.continued.contains(&meta.applied))
            && meta.digest.rows == sums.digested
            && checkpoint::stored_sum(&*view).is_ok_and(|stored| stored == Some(sums.system))
            && node_rows_at.iter().all(|index| *index == Some(meta.applied)),
    )
}

struct Attempt<'p> {
    patch: &'p mut Patch,
    sums: RowSums,
    node_rows_at: BTreeSet<Option<Index>>,
}

impl Attempt<'_> {
    /// Reads every gap from the source `first`, and from the others where that one fails. Returns whether it has all rows.
    async fn fill(&mut self, sources: &mut Sources, version: Version, first: usize) -> Result<bool, RepairError> {
        let count = sources.count();
        // The node's own checkpoint has the gaps.
        let is_useful = |source: &usize| *source != OWN || version.base > 0;
        let order = Vec::from_iter((first..first + count).map(|source| source % count).filter(is_useful));
        if order.first() != Some(&first) {
            return Ok(false);
        }
        // If the first source lacks even the first page, another attempt has the result that this one would have.
        let mut candidates = &order[..1];
        for gap in self.patch.gaps().to_vec() {
            let mut rest = Some(gap);
            while let Some(range) = rest.filter(|range| !range.is_empty()) {
                let Some(page) = read_page(sources, candidates, version, &range).await else {
                    return Ok(false);
                };
                rest = page
                    .rows
                    .last()
                    .filter(|_| !page.is_last)
                    .map(|row| range.after(row.table, &row.key));
                self.add(page)?;
                candidates = &order;
            }
        }
        Ok(true)
    }

    fn add(&mut self, page: Page) -> Result<(), RepairError> {
        for PageRow {
            table,
            key,
            shape,
            document,
        } in page.rows
        {
            let row = Row { shape, document };
            self.sums.add(table, &key, &row);
            self.node_rows_at.extend((table == NODE_TABLE).then_some(page.index));
            self.patch.write((table, key, Some(row)))?;
        }
        Ok(())
    }
}

async fn read_page(sources: &mut Sources, candidates: &[usize], version: Version, range: &RowRange) -> Option<Page> {
    let request = Request::Rows {
        version,
        range: range.clone(),
    };
    let is_valid = |page: &Page| {
        (page.is_last || !page.rows.is_empty())
            && page.rows.iter().all(|row| range.contains(row.table, &row.key))
            && page
                .rows
                .is_sorted_by(|one, next| (one.table, &one.key) < (next.table, &next.key))
    };
    for source in candidates {
        let response = sources.call(*source, &request).await;
        if let Some(page) = response.and_then(|body| Page::from_bytes(&body).ok()).filter(is_valid) {
            return Some(page);
        }
    }
    None
}
