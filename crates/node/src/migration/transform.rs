//! Installs the application that runs jq programs, if a migration needs it.

use bytes::Bytes;
use host::transform;
use machine::limits::MODULE_CHUNK_BYTES;
use machine::{Body, Catalog, ChangeId, Commands, Decision, Digest, ModuleChunk, PlanApplication, TRANSFORM};
use tracing::{info, warn};

use crate::migration::Error;

/// The state of one attempt to install the application. A failed attempt is not repeated, because it adds the whole
/// module to the log.
#[derive(Default)]
pub(super) enum Installer {
    #[default]
    Idle,
    Planned(ChangeId),
    Refused,
}

impl Installer {
    /// Starts the installation if it is necessary. Returns false if there is nothing to wait for, either because the
    /// application is active or because the installation has failed.
    pub(super) async fn is_pending(&mut self, commands: &dyn Commands, catalog: &Catalog) -> Result<bool, Error> {
        let active = catalog.active_version(TRANSFORM);
        if active.is_some_and(|active| active.manifest.version >= transform::VERSION) {
            return Ok(false);
        }
        if matches!(self, Installer::Idle) && catalog.running_change(TRANSFORM).is_none() {
            *self = install(commands).await?;
        }
        Ok(match self {
            Installer::Idle => true,
            Installer::Planned(id) => catalog.changes.get(id).is_none_or(|change| !change.stage.is_final()),
            Installer::Refused => false,
        })
    }
}

async fn install(commands: &dyn Commands) -> Result<Installer, Error> {
    let module = Digest::of(transform::MODULE);
    let chunks = transform::MODULE.chunks(MODULE_CHUNK_BYTES).enumerate();
    let chunks = chunks.map(|(position, bytes)| {
        Body::ModuleChunk(ModuleChunk {
            module,
            bytes_total: transform::MODULE.len() as u64,
            at: (position * MODULE_CHUNK_BYTES) as u64,
            bytes: Bytes::from_static(bytes),
        })
    });
    let mut entries: Vec<Body> = chunks.collect();
    entries.push(Body::PlanApplication(PlanApplication {
        manifest: transform::manifest(),
        code: transform::code(),
        finalize: true,
    }));
    for body in entries {
        match commands.propose(body).await? {
            Decision::Planned(id) => {
                info!(change = %id, "installing the application {TRANSFORM} for a migration");
                return Ok(Installer::Planned(id));
            }
            Decision::Refused { reason, .. } => {
                warn!(reason, "cannot install the application {TRANSFORM}");
                break;
            }
            _ => {}
        }
    }
    Ok(Installer::Refused)
}
