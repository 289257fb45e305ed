//! Clock skew that lasts for a whole migration: an offset for each cluster, and an error for each node.
//!
//! The skew is bounded so that it cannot legitimately break the models. The log time of the serving cluster never jumps
//! by the idle limit of a session, which is 30 minutes, except in a switch. It is never an hour ahead of the clients.

use crate::fleet::Number;
use crate::script::{Action, NodeSelector, Statement};
use crate::world::{MILLISECOND, Nanos, Rng};

/// The number of seeds per thousand that have clock skew.
const SKEWED_PER_MILLE: u64 = 400;
const MINUTE_MS: u64 = 60_000;
/// The largest offsets of the first and of the second cluster.
const OFFSET_MS_MAX: [u64; 2] = [20 * MINUTE_MS, 40 * MINUTE_MS];
/// The largest difference between a node's clock and its cluster's offset.
const ERROR_MS_MAX: u64 = 4 * MINUTE_MS;

pub(super) struct Clocks {
    rng: Rng,
    /// The limit for all offsets and errors of this seed. A small one is comparable to the lifetimes of rows and fences.
    scale_ms: u64,
    /// The offset of each node's cluster, and the node's error, in milliseconds. Node `n` is at index `n - 1`.
    nodes: Vec<(i64, i64)>,
}

impl Clocks {
    /// Draws the clocks of two clusters of the given sizes. Returns `None` if the seed has no clock skew.
    pub fn draw(seed: u64, nodes: Number, second_nodes: Number) -> Option<Clocks> {
        let mut rng = Rng::new(seed, "clocks");
        if !rng.per_mille(SKEWED_PER_MILLE) {
            return None;
        }
        let scale_ms = [2000, MINUTE_MS, u64::MAX][rng.index(3)];
        let mut clocks = Clocks {
            rng,
            scale_ms,
            nodes: Vec::new(),
        };
        for (size, offset_ms_max) in [nodes, second_nodes].into_iter().zip(OFFSET_MS_MAX) {
            let offset_ms = clocks.draw_ms(offset_ms_max);
            clocks.nodes.extend((0..size).map(|_| (offset_ms, 0)));
        }
        Some(clocks)
    }

    /// Returns statements that give every node its current skew.
    pub fn set_all(&self) -> Vec<Statement> {
        let actions = (0..self.nodes.len()).map(|index| self.set(index));
        actions.map(Statement::Now).collect()
    }

    /// Gives one node another error. Returns the action, and its time from the start of a step.
    pub fn draw_jump(&mut self) -> (Nanos, Action) {
        let index = self.rng.index(self.nodes.len());
        self.nodes[index].1 = self.draw_ms(ERROR_MS_MAX);
        (self.rng.below(400) * MILLISECOND, self.set(index))
    }

    fn set(&self, index: usize) -> Action {
        let (offset_ms, error_ms) = self.nodes[index];
        Action::ClockSkew(NodeSelector::Node(index as Number + 1), offset_ms + error_ms)
    }

    /// Draws a difference in either direction.
    fn draw_ms(&mut self, ms_max: u64) -> i64 {
        let ms_max = ms_max.min(self.scale_ms);
        self.rng.between(0, 2 * ms_max).cast_signed() - ms_max.cast_signed()
    }
}
