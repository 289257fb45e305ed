//! The random numbers of a call.

use crate::Catalog;

/// The name in the configuration table that yields an unpredictable number at each read. A released node finds no row.
pub(super) const UNPREDICTABLE: &[u8] = b"/random";
/// The position with which queries are seeded. No command has it.
pub(super) const QUERY_POSITION: u64 = u64::MAX - 1;
const GAMMA: u64 = 0x9e37_79b9_7f4a_7c15;

/// The origin of the unpredictable numbers.
#[derive(Clone, Copy)]
pub(crate) enum Entropy<'a> {
    /// The replicated secret, if the cluster has one.
    Secret,
    /// The node's generator. Only a query may use it.
    Node(&'a dyn Fn() -> u64),
    /// None, so the application falls back to the predictable numbers.
    Unavailable,
}

pub(super) struct Random<'a> {
    pub entropy: Entropy<'a>,
    /// The entry's index, and the call's position in it.
    seed: (u64, u64),
    state: u64,
    drawn: u64,
}

impl Random<'_> {
    pub fn new(catalog: &Catalog, seed: (u64, u64)) -> Self {
        // The cluster's id is mixed in so that two logs do not produce the same random numbers at the same index.
        let state = mix(seed.0.wrapping_mul(GAMMA) ^ mix(seed.1) ^ catalog.id_seed());
        Random {
            entropy: Entropy::Secret,
            seed,
            state,
            drawn: 0,
        }
    }

    pub fn predictable(&mut self) -> u64 {
        self.state = self.state.wrapping_add(GAMMA);
        mix(self.state)
    }

    pub fn unpredictable(&mut self, catalog: &Catalog) -> Option<u64> {
        self.drawn += 1;
        let position = [catalog.id_seed(), self.seed.0, self.seed.1, self.drawn];
        match self.entropy {
            Entropy::Secret => Some(catalog.random_secret.as_ref()?.number_at(position)),
            Entropy::Node(random) => Some(random()),
            Entropy::Unavailable => None,
        }
    }
}

/// The SplitMix64 finalizer (Steele, Lea, Flood: Fast Splittable Pseudorandom Number Generators, 2014).
fn mix(mut value: u64) -> u64 {
    value = (value ^ (value >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    value = (value ^ (value >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    value ^ (value >> 31)
}
