//! The identity of a data directory, which is read from disk or assigned when the node founds or joins a cluster.

use environment::{Environment, Listener};
use futures::future::select_ok;
use machine::{ClusterId, Level, NodeId};
use store::format::identity::{self, IDENTITY_FILE, StoredIdentity};
use store::log;

use super::founding::survey::survey_address;
use super::founding::{self, Outcome};
use super::node::{Config, StartError};
use super::restore::RESTORE_STAGING;
use crate::peer::startup_listener::StartupListener;
use crate::state::lifecycle::{state_directory, unusable};

/// Loads or creates the identity of the data directory. Also returns whether this node is the founder of its cluster.
///
/// # Errors
/// Fails on an I/O error, if the identity file is unusable, or if the cluster cannot be joined.
pub async fn load_or_create(
    config: &Config,
    environment: &Environment,
    listener: &dyn Listener,
) -> Result<(StoredIdentity, bool), StartError> {
    let store = |error: store::format::Error| StartError::Store(unusable(&error));
    let stored = identity::read(&*environment.disk, &config.data).map_err(store)?;
    if let Some(StoredIdentity { level, .. }) = stored.filter(|stored| stored.level > config.level_max) {
        return Err(StartError::Store(format!(
            "{} contains data of level {level}, but this binary supports levels up to {}: run a newer binary; \
                 nothing was changed",
            config.data.display(),
            config.level_max
        )));
    }
    if let Some(stored) = stored.filter(|stored| stored.node != NodeId(0)) {
        check_cluster(config, environment, listener, stored).await?;
        // Founding a cluster is idempotent, so repeating it completes an attempt that a crash interrupted.
        return Ok((stored, stored.node == NodeId(1)));
    }
    if stored.is_none() {
        require_no_log(config, environment)?;
        require_no_restore(config, environment)?;
    }
    let nonce = stored.map_or_else(|| environment.chance.next_u64(), |stored| stored.nonce);
    let unfinished = |cluster| StoredIdentity {
        cluster,
        node: NodeId(0),
        nonce,
        level: Level(1),
    };
    let store_nonce = || identity::write(&*environment.disk, &config.data, &unfinished(ClusterId(0))).map_err(store);
    let outcome = founding::enter(config, environment, listener, nonce, &store_nonce).await?;
    let (cluster, node) = match outcome {
        Outcome::Found => {
            let started = stored.map(|stored| stored.cluster).filter(|cluster| cluster.0 != 0);
            let cluster = started.unwrap_or_else(|| ClusterId(environment.chance.next_u64() | 1));
            // Store the cluster id before creating the log, so that a restart after a crash reuses it.
            identity::write(&*environment.disk, &config.data, &unfinished(cluster)).map_err(store)?;
            (cluster, NodeId(1))
        }
        Outcome::Joined(cluster, node) => (cluster, node),
    };
    // Create the log before the identity, so that an identity without a log always means that the log was lost.
    let identity = StoredIdentity {
        node,
        ..unfinished(cluster)
    };
    log::begin(&*environment.disk, &config.data.join("log"), identity.into()).map_err(StartError::store)?;
    identity::write(&*environment.disk, &config.data, &identity).map_err(store)?;
    Ok((identity, matches!(outcome, Outcome::Found)))
}

/// Fails if a log exists without an identity. The log does not contain the node's nonce, so the identity cannot be
/// reconstructed.
fn require_no_log(config: &Config, environment: &Environment) -> Result<(), StartError> {
    match log::exists(&*environment.disk, &config.data.join("log")) {
        Ok(false) => Ok(()),
        Ok(true) => Err(StartError::IdentityMissing(format!(
            "{} contains a node's log but no {IDENTITY_FILE} file: if a restore into it was interrupted, remove \
                 the directory and restore again; otherwise put the file back, or join as a new member with an empty \
                 directory (--data) and the peer address of a member (--join)",
            config.data.display()
        ))),
        Err(error) => Err(StartError::Store(error.to_string())),
    }
}

/// Fails if the directory contains an unfinished restore. A restore writes the identity last, so founding a cluster on
/// top of its other files would hide that the restore did not finish.
fn require_no_restore(config: &Config, environment: &Environment) -> Result<(), StartError> {
    let data = &config.data;
    let entries = environment.disk.list(data);
    let entries = entries.map_err(|error| StartError::Store(format!("{}: {error}", data.display())))?;
    let restore_paths = [data.join(RESTORE_STAGING), state_directory(data, 0)];
    if entries.iter().any(|entry| restore_paths.contains(&entry.path)) {
        return Err(StartError::Store(format!(
            "{} contains data but no {IDENTITY_FILE} file, probably because a restore was interrupted. Run it again \
             to continue, or empty the directory to join a cluster",
            data.display()
        )));
    }
    Ok(())
}

/// Fails if members respond at the join addresses, but none of them belongs to this node's cluster. That means that the
/// wrong data directory was given. An unreachable address is not an error, because that member may no longer exist.
async fn check_cluster(
    config: &Config,
    environment: &Environment,
    listener: &dyn Listener,
    stored: StoredIdentity,
) -> Result<(), StartError> {
    if config.join.is_empty() {
        return Ok(());
    }
    let foreign = parking_lot::Mutex::new(None);
    let confirm = async |address: &String| {
        let surveyed = survey_address(environment, address).await;
        for (_, cluster) in surveyed.members() {
            if cluster == stored.cluster {
                return Ok(());
            }
            *foreign.lock() = Some((address.clone(), cluster));
        }
        Err(())
    };
    let mut confirmations = Vec::new();
    for address in &config.join {
        confirmations.push(Box::pin(confirm(address)));
    }
    let port = StartupListener::new(environment);
    let is_confirmed = port.reject_during(listener, select_ok(confirmations)).await.is_ok();
    let Some((address, cluster)) = foreign.lock().take().filter(|_| !is_confirmed) else {
        return Ok(());
    };
    Err(StartError::OtherCluster {
        data: config.data.clone(),
        found: format!("{:x}", stored.cluster.0),
        address,
        configured: format!("{:x}", cluster.0),
    })
}

/// Refuses to start if the same node still responds at its previous address.
///
/// # Errors
/// [`StartError::RunsElsewhere`].
pub async fn require_not_running(
    config: &Config,
    environment: &Environment,
    listener: &dyn Listener,
    stored: &StoredIdentity,
    before: &str,
) -> Result<(), StartError> {
    // The previous address may be an alias of this node's own port. In that case only the temporary listener responds.
    let startup_listener = StartupListener::new(environment);
    match startup_listener.identify(listener, before).await {
        Some(welcome) if (welcome.cluster, welcome.node) == (stored.cluster, stored.node) => {
            Err(StartError::RunsElsewhere {
                data: config.data.clone(),
                node: stored.node,
                address: before.to_owned(),
            })
        }
        Some(_) | None => Ok(()),
    }
}
