//! The certificate of an open connection. It is retained because it can expire or become untrusted while the connection
//! is open.

use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use environment::Instant;
use rustls::pki_types::CertificateDer;

/// The interval at which a certificate's holder is recorded as a recent client.
const RECORD_INTERVAL: Duration = Duration::from_secs(5);

/// The certificate chain that a caller presented, which can be verified again while its connection is open.
pub struct Proof {
    pub(crate) name: String,
    pub(crate) chain: Vec<CertificateDer<'static>>,
    /// The generation of the TLS configuration under which the chain was last verified.
    pub(crate) verified_generation: AtomicU64,
    /// The time at which the holder was last recorded as a recent client, in milliseconds.
    recorded_ms: AtomicU64,
}

impl fmt::Debug for Proof {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_tuple("Proof").field(&self.name).finish()
    }
}

impl Proof {
    pub(crate) fn new(name: String, chain: Vec<CertificateDer<'static>>, checked: u64, now: Instant) -> Proof {
        Proof {
            name,
            chain,
            verified_generation: AtomicU64::new(checked),
            recorded_ms: AtomicU64::new(ms(now)),
        }
    }

    /// Returns whether the holder should be recorded as a recent client again, and restarts the interval if so.
    pub(crate) fn is_due(&self, now: Instant) -> bool {
        let (now, recorded) = (ms(now), self.recorded_ms.load(Ordering::Relaxed));
        let is_due = u128::from(now.saturating_sub(recorded)) >= RECORD_INTERVAL.as_millis();
        if is_due {
            self.recorded_ms.store(now, Ordering::Relaxed);
        }
        is_due
    }
}

fn ms(moment: Instant) -> u64 {
    u64::try_from(moment.0.as_millis()).unwrap_or(u64::MAX)
}
