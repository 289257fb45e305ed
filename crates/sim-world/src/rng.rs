/// A seeded random number generator: splitmix64 (Steele, Lea, Flood: "Fast splittable pseudorandom number generators",
/// 2014).
///
/// Each component derives its own generator by name, so that an additional draw in one component does not affect the
/// others.
#[derive(Debug, Clone, Default)]
pub struct Rng(u64);

const STEP: u64 = 0x9e37_79b9_7f4a_7c15;

fn mix(value: u64) -> u64 {
    let value = (value ^ (value >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let value = (value ^ (value >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    value ^ (value >> 31)
}

impl Rng {
    /// Derives a generator from a seed and the name of the component that uses it.
    #[must_use]
    pub fn new(seed: u64, purpose: &str) -> Rng {
        let name = purpose
            .bytes()
            .fold(seed, |name, byte| mix(name.wrapping_add(STEP) ^ u64::from(byte)));
        Rng(name)
    }

    /// Derives an independent generator for one numbered instance of a component.
    #[must_use]
    pub fn split(&self, number: u64) -> Rng {
        Rng(mix(self.0 ^ mix(number.wrapping_add(STEP))))
    }

    /// Returns 64 random bits.
    pub fn draw(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(STEP);
        mix(self.0)
    }

    /// Returns a number below `bound`, or 0 if `bound` is 0.
    pub fn below(&mut self, bound: u64) -> u64 {
        self.draw().checked_rem(bound).unwrap_or(0)
    }

    /// Returns a number in `low..=high`.
    pub fn between(&mut self, low: u64, high: u64) -> u64 {
        low + self.below(high.saturating_sub(low).saturating_add(1))
    }

    /// Returns `true` with a probability of `times` in 1000.
    pub fn per_mille(&mut self, times: u64) -> bool {
        self.below(1000) < times
    }

    /// Returns an index below `count`, or 0 if `count` is 0.
    pub fn index(&mut self, count: usize) -> usize {
        usize::try_from(self.below(count as u64)).unwrap_or(0)
    }

    /// Derives an independent generator from the next draw, so its sequence depends on the number of earlier draws.
    pub fn fork(&mut self) -> Rng {
        Rng(self.draw())
    }

    /// Shuffles the slice in place.
    pub fn shuffle<T>(&mut self, all: &mut [T]) {
        for at in (1..all.len()).rev() {
            all.swap(at, self.index(at + 1));
        }
    }

    /// Returns a random boolean.
    pub fn flip(&mut self) -> bool {
        self.below(2) == 0
    }

    /// Returns a random element, or `None` if the slice is empty.
    pub fn pick<'a, T>(&mut self, all: &'a [T]) -> Option<&'a T> {
        all.get(self.index(all.len()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seed_and_purpose_determine_the_sequence() {
        let throws = |seed, name: &str| {
            let mut rng = Rng::new(seed, name);
            [rng.draw(), rng.draw(), rng.below(10), rng.between(3, 4)]
        };
        assert_eq!(throws(1, "network"), throws(1, "network"));
        assert_ne!(throws(1, "network"), throws(2, "network"));
        assert_ne!(throws(1, "network"), throws(1, "disk"));
        let rng = Rng::new(1, "clients");
        assert_ne!(rng.split(1).draw(), rng.split(2).draw());
        assert_eq!(Rng::new(1, "none").pick::<u8>(&[]), None);
        assert_eq!(Rng::new(1, "none").below(0), 0);
    }
}
