/// A source of randomness. The state machine never uses it: random numbers for applications are seeded from the log.
pub trait RandomSource: Send + Sync {
    /// Returns 64 random bits. They are unpredictable in the production environment.
    fn next_u64(&self) -> u64;
}
