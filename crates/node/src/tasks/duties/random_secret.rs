//! Generates the key of the commands' random numbers.

use environment::Environment;
use machine::{Body, Feature, RandomSecret};

use crate::background::{Due, Duty, LeaderView};

/// It runs before the duty that switches versions, so the first application has the key from its first command.
pub(crate) struct SecretGeneration(pub Environment);

impl Duty for SecretGeneration {
    fn next(&mut self, view: &LeaderView<'_>) -> Option<Due> {
        let catalog = view.catalog();
        let is_due =
            catalog.has(Feature::KeyedRandom) && catalog.random_secret.is_none() && !catalog.applications.is_empty();
        let secret = is_due.then(|| RandomSecret::generate(|| self.0.chance.next_u64()))?;
        Some(Due::new(
            Body::SetRandomSecret(secret),
            "generating the key for random numbers",
        ))
    }
}
