//! A model of node certificates. Simulated connections have no TLS, because a handshake is not deterministic. The
//! network instead tells a node which name its caller would have proved.

use std::collections::BTreeMap;

use environment::Stream;

use super::{Host, SimNetwork};

pub(super) struct Certificates {
    /// Returns the name in the certificate of the host with a given number.
    name_of: fn(u8) -> String,
    /// The caller of each accepted stream, by the stream's memory address. An address is reused only after its stream
    /// has been dropped, and its entry is then overwritten.
    callers: BTreeMap<usize, Host>,
}

impl SimNetwork {
    /// Gives each host a certificate for the name that `name_of` returns for its number.
    pub fn issue_certificates(&self, name_of: fn(u8) -> String) {
        let callers = BTreeMap::new();
        self.state.lock().certificates = Some(Certificates { name_of, callers });
    }

    pub(super) fn record_caller(&self, accepted: &dyn Stream, caller: Host) {
        if let Some(certificates) = &mut self.state.lock().certificates {
            certificates.callers.insert(address_of(accepted), caller);
        }
    }

    /// Returns the names in the certificate of an accepted stream's caller, or `None` if hosts have no certificates.
    pub(super) fn certified_names(&self, accepted: &dyn Stream) -> Option<Vec<String>> {
        let state = self.state.lock();
        let certificates = state.certificates.as_ref()?;
        let caller = certificates.callers.get(&address_of(accepted))?;
        Some(vec![(certificates.name_of)(caller.0)])
    }
}

fn address_of(stream: &dyn Stream) -> usize {
    std::ptr::from_ref(stream).addr()
}
