//! The plans of the backup suite: a general plan for one cluster, with a continuous backup to a faulty bucket.

use super::{episodes, of_one_cluster, recoveries};
use crate::script::{Action, NodeSelector, Script, Statement};
use crate::world::{BucketFault, MILLISECOND, Rng};

pub(super) fn plan(seed: u64) -> Script {
    let general = recoveries::plan(seed).or_else(|| episodes::plan(seed));
    let mut script = general.unwrap_or_else(|| of_one_cluster(seed));
    script.backup = true;
    add_bucket_faults(&mut script);
    script
}

pub(super) fn add_bucket_faults(script: &mut Script) {
    let mut rng = Rng::new(script.seed, "bucket faults");
    for _ in 0..rng.between(0, 5) {
        let action = if rng.per_mille(200) {
            Action::CutBucket(NodeSelector::Leader)
        } else {
            Action::Bucket(BucketFault::ALL[rng.index(BucketFault::ALL.len())].0)
        };
        let delayed = Action::After(rng.between(1, 12_000) * MILLISECOND, Box::new(action));
        script.statements.insert(0, Statement::Now(delayed));
    }
}
