//! The leader's task that copies stored segments to the destination of the backup.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::try_join_all;
use machine::Index;
use machine::tiering::State;
use store::streams::tiering::BlockRef;

use super::bucket::Bucket;
use super::status::Activity;
use super::{Error, Tier};
use crate::background::StateWatch;
use crate::backup::scrub::RETRY_DELAY;

const POLL_INTERVAL: Duration = Duration::from_millis(200);
const CONCURRENT_BLOCKS: usize = 4;

/// The blocks that need no further attempt. The scrub handles those that could not be read.
type Handled = BTreeSet<(Index, usize)>;

pub(crate) async fn run(watch: StateWatch, tier: Tier, copies: Bucket) {
    let (mut handled, mut copied, mut delay) = (None, None, POLL_INTERVAL);
    while watch.pause(delay).await {
        let state = watch.state.tiering();
        if copied
            .as_ref()
            .is_none_or(|copied| !Arc::ptr_eq(copied, &state.offloaded))
        {
            let result = copy_new(&tier, &copies, &state, &mut handled).await;
            tier.status().record(Activity::Copy, &result);
            (copied, delay) = result.map_or((None, RETRY_DELAY), |()| (Some(state.offloaded.clone()), POLL_INTERVAL));
        }
    }
}

async fn copy_new(tier: &Tier, copies: &Bucket, state: &State, handled: &mut Option<Handled>) -> Result<(), Error> {
    let (bucket, blocks): (_, Vec<_>) = (&tier.bucket()?, state.stored().flat_map(BlockRef::all).collect());
    let (done, new): (Vec<_>, Vec<_>) = match handled {
        Some(handled) => blocks.into_iter().partition(|block| handled.contains(&block.id())),
        None => {
            let listed = copies.list().await?;
            blocks
                .into_iter()
                .partition(|block| listed.contains_key(&copies.key(block)))
        }
    };
    let (handled, uncopied) = (
        handled.insert(done.iter().map(BlockRef::id).collect()),
        &tier.status().uncopied_bytes,
    );
    let size = |blocks: &[BlockRef]| blocks.iter().map(|block| block.block().bytes).sum();
    uncopied.store(size(&new), Ordering::Relaxed);
    for batch in new.chunks(CONCURRENT_BLOCKS) {
        try_join_all(batch.iter().map(|block| tier.copy_block(block, Some(bucket), copies))).await?;
        handled.extend(batch.iter().map(BlockRef::id));
        uncopied.fetch_sub(size(batch), Ordering::Relaxed);
    }
    Ok(())
}

impl Tier {
    /// Writes a block to `target`, from the local disk or else from `source`. Returns `false` if neither has it.
    pub(super) async fn copy_block(
        &self,
        block: &BlockRef,
        source: Option<&Bucket>,
        target: &Bucket,
    ) -> Result<bool, Error> {
        if let Some(file) = self
            .streams()
            .closed_segment(&block.segment().stream, block.segment().base)
            && let Some(object) = target.rebuild(block, file).await
        {
            return target.store(block, object).await.map(|()| true);
        }
        let Some(source) = source else { return Ok(false) };
        match source.get(block).await {
            Err(error) if error.is_wrong_contents() => Ok(false),
            read => target.store_copy(block, read).await.map(|()| true),
        }
    }
}
