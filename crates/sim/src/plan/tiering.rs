//! The plans of the tiering suite: a general plan, with small segments that are offloaded to a faulty bucket.

use super::{backups, episodes, of_one_cluster, takeovers};
use crate::script::{Action, Script, Statement};
use crate::world::{MILLISECOND, Rng};

pub(super) fn plan(seed: u64) -> Script {
    // There are no plans that lose committed entries. The short deletion delay of a simulation would not cover them.
    let general = takeovers::plan(seed).or_else(|| episodes::plan(seed));
    let mut script = general.unwrap_or_else(|| of_one_cluster(seed));
    let mut rng = Rng::new(seed, "tiering");
    (script.tiering, script.backup) = (true, script.second_nodes == 0 && rng.per_mille(250));
    for _ in 0..rng.between(0, 3) {
        let delayed = Action::After(rng.between(2000, 12_000) * MILLISECOND, Box::new(Action::Trim));
        script.statements.insert(0, Statement::Now(delayed));
    }
    backups::add_bucket_faults(&mut script);
    script
}
