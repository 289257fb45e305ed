//! The plans of the reverts suite: the workload `reverts` or `releases` under mixed faults, at the highest level.

use super::{Fault, Plan, victims};
use crate::fleet::Number;
use crate::script::Script;
use crate::workloads::Workload;
use crate::world::{Rng, SECOND};

const NODES: Number = 3;

pub(super) fn plan(seed: u64) -> Script {
    let mut rng = Rng::new(seed, "reverts plan");
    // The faults last long enough for several changes.
    let (victims, length) = (victims(&mut rng, NODES), rng.between(8, 20) * SECOND);
    let mut plan = Plan::new(rng, NODES, length);
    plan.victims = victims;
    plan.draw(&Fault::ALL);
    let mut script = plan.into_script(seed, NODES, 0, None);
    let workload = if seed % 3 == 2 {
        Workload::Releases
    } else {
        Workload::Reverts
    };
    script.workloads = vec![workload];
    script
}
