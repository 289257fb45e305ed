//! Tracks recent clients and how they connected, so that a change of the TLS settings does not lock any of them out
//! unnoticed.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use environment::Instant;
use parking_lot::Mutex;
use rustls::pki_types::CertificateDer;

/// The time after its last connection or request for which a client counts as active.
pub(crate) const ACTIVE_WINDOW: Duration = Duration::from_secs(60);
/// The maximum number of entries in each of the two maps.
const ENTRIES_MAX: usize = 1000;

/// The recently seen plaintext addresses and client certificates.
#[derive(Default)]
pub(crate) struct RecentClients {
    plaintext: Mutex<BTreeMap<IpAddr, Instant>>,
    certificates: Mutex<BTreeMap<String, (Instant, Vec<CertificateDer<'static>>)>>,
}

impl RecentClients {
    /// Records a client that did not use TLS.
    pub fn record_plaintext(&self, from: IpAddr, now: Instant) {
        let mut all = self.plaintext.lock();
        if all.len() >= ENTRIES_MAX && !all.contains_key(&from) {
            all.retain(|_, last| now - *last < ACTIVE_WINDOW);
        }
        if all.len() < ENTRIES_MAX || all.contains_key(&from) {
            all.insert(from, now);
        }
    }

    /// Records a client that presented a certificate.
    pub fn record_certificate(&self, name: &str, chain: &[CertificateDer<'_>], now: Instant) {
        let mut all = self.certificates.lock();
        if all.len() >= ENTRIES_MAX && !all.contains_key(name) {
            all.retain(|_, (last, _)| now - *last < ACTIVE_WINDOW);
        }
        if all.len() < ENTRIES_MAX || all.contains_key(name) {
            let chain = chain.iter().map(|certificate| certificate.clone().into_owned());
            all.insert(name.to_owned(), (now, chain.collect()));
        }
    }

    /// Returns the active plaintext clients, each with the time since it was last seen.
    pub fn without_tls(&self, now: Instant) -> Vec<(IpAddr, Duration)> {
        let all = self.plaintext.lock();
        let ages = all.iter().map(|(from, last)| (*from, now - *last));
        ages.filter(|(_, ago)| *ago < ACTIVE_WINDOW).collect()
    }

    /// Returns the time until no active client is left that uses plaintext (if `plaintext` is set), or whose certificate
    /// chain fails the given check. Returns `None` if there is no such client now.
    pub fn quiet_in(
        &self,
        now: Instant,
        plaintext: bool,
        passes: impl Fn(&[CertificateDer<'static>]) -> bool,
    ) -> Option<Duration> {
        let plain = self
            .without_tls(now)
            .into_iter()
            .filter(|_| plaintext)
            .map(|(_, ago)| ago);
        let all = self.certificates.lock();
        let active = all.values().filter(|(last, _)| now - *last < ACTIVE_WINDOW);
        let rejected = active.filter(|(_, chain)| !passes(chain)).map(|(last, _)| now - *last);
        plain.chain(rejected).min().map(|ago| ACTIVE_WINDOW - ago)
    }

    /// Returns the name of the first active client whose certificate chain fails the given check.
    pub fn first_rejected(&self, now: Instant, passes: impl Fn(&[CertificateDer<'static>]) -> bool) -> Option<String> {
        let all = self.certificates.lock();
        let mut active = all.iter().filter(|(_, (last, _))| now - *last < ACTIVE_WINDOW);
        active
            .find(|(_, (_, chain))| !passes(chain))
            .map(|(name, _)| name.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recent_clients_are_reported_and_bounded() {
        let (recent, at) = (RecentClients::default(), |seconds| {
            Instant(Duration::from_secs(seconds))
        });
        for number in 0..ENTRIES_MAX as u32 + 1 {
            recent.record_plaintext(IpAddr::from(number.to_be_bytes()), at(1));
        }
        assert_eq!(recent.plaintext.lock().len(), ENTRIES_MAX);
        recent.record_plaintext(IpAddr::from([10, 0, 0, 7]), at(70));
        assert_eq!(recent.plaintext.lock().len(), 1);
        assert_eq!(
            recent.without_tls(at(100)),
            [(IpAddr::from([10, 0, 0, 7]), Duration::from_secs(30))]
        );
        assert_eq!(recent.without_tls(at(130)), []);
        recent.record_certificate("ada", &[], at(70));
        assert_eq!(recent.first_rejected(at(100), |_| false).as_deref(), Some("ada"));
        assert_eq!(recent.first_rejected(at(100), |_| true), None);
        recent.record_plaintext(IpAddr::from([10, 0, 0, 8]), at(90));
        let quiet_in = |plaintext, passes| {
            recent
                .quiet_in(at(100), plaintext, |_| passes)
                .map(|left| left.as_secs())
        };
        assert_eq!(quiet_in(true, true), Some(50));
        assert_eq!(quiet_in(false, false), Some(30));
        assert_eq!(quiet_in(false, true), None);
    }
}
