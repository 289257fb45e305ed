//! Checks that no session id is issued twice in a run, even if a recovery loses the entry that first issued it.

use std::collections::BTreeMap;

use super::watch::Finding;
use crate::world::Nanos;

/// The session ids that clients have received.
#[derive(Debug, Default)]
pub struct IssuedSessions {
    /// When each id was first received.
    issued: BTreeMap<u64, Nanos>,
    violation: Option<String>,
}

impl IssuedSessions {
    /// Records that a client received `session` in response to its own request.
    pub fn record(&mut self, session: u64, now: Nanos) {
        if let Some(first) = self.issued.insert(session, now) {
            let what = format!("session {session} was issued at {first} ns and again at {now} ns");
            self.violation.get_or_insert(what);
        }
    }

    /// Checks the ids recorded so far.
    ///
    /// # Errors
    ///
    /// Reports the first id that was issued twice.
    pub fn check(&self) -> Result<(), Finding> {
        match &self.violation {
            Some(what) => Err(("unique session ids", what.clone())),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_id_is_a_violation() {
        let mut sessions = IssuedSessions::default();
        sessions.record(7, 1);
        sessions.record(8, 2);
        assert_eq!(sessions.check(), Ok(()));
        sessions.record(7, 3);
        assert!(sessions.check().is_err());
    }
}
