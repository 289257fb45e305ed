//! The commands that an application has ever accepted, in this cluster or in one that it has taken over from. A record
//! with such a command fails alone, whereas an unknown command rejects its batch.

use std::collections::BTreeSet;

use crate::{ArchivedVersion, Catalog, Contract, Machine, Manifest, StateError, StateRead};

/// The names and payload versions of commands.
type Signatures = BTreeSet<(String, u16)>;

/// Returns the commands that a version accepts from clients, directly or through upcasts.
fn accepted_by(manifest: &Manifest, contract: Option<&Contract>) -> Signatures {
    let commands = manifest.commands.iter();
    let direct = commands.flat_map(|spec| spec.versions.iter().map(|version| (&spec.name, *version)));
    let upcasts = contract.into_iter().flat_map(|contract| &contract.upcasts);
    direct
        .chain(upcasts.map(|cast| (&cast.command, cast.from)))
        .filter(|(command, version)| {
            contract.is_none_or(|it| {
                !it.internal.contains(*command) && it.upcasts_of(manifest, command, *version).is_some()
            })
        })
        .map(|(command, version)| (command.clone(), version))
        .collect()
}

impl Catalog {
    /// Returns the commands that any version of an application has accepted while it was active.
    #[cold]
    pub(crate) fn accepted_commands(&self, application: &str, state: &dyn StateRead) -> Result<Signatures, StateError> {
        let mut accepted = self.former_commands.get(application).cloned().unwrap_or_default();
        let known = self.applications.get(application).into_iter();
        for version in known.flat_map(|known| known.activated_versions()) {
            accepted.append(&mut accepted_by(&version.manifest, self.contract_of(version)));
        }
        ArchivedVersion::for_each(state, application, &mut |archived| {
            accepted.append(&mut accepted_by(&archived.version.manifest, archived.contract.as_ref()));
        })?;
        Ok(accepted)
    }
}

impl Machine {
    /// Records the commands that the source of a takeover has accepted, unless the active version accepts them.
    pub(crate) fn adopt_former_commands(&mut self, application: &str, theirs: &Signatures) {
        let Some(active) = self.catalog.active_version(application) else {
            return;
        };
        let mut missing = theirs - &accepted_by(&active.manifest, self.catalog.contract_of(active));
        if !missing.is_empty() {
            let former = self.catalog_mut().former_commands.entry(application.to_owned());
            former.or_default().append(&mut missing);
        }
    }
}
