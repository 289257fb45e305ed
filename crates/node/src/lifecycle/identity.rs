//! The identity of a data directory, which is read from disk or assigned when the node founds or joins a cluster.

use environment::{Environment, Listener};
use machine::log::codec::Codec;
use machine::{ClusterId, Level, NodeId, UNNAMED};
use store::format::identity::{self, IDENTITY_FILE, StoredIdentity};
use store::log;
use tracing::{info, warn};

use super::node::{Config, StartError};
use super::restore::RESTORE_STAGING;
use crate::limits::PEER_CALL_TIMEOUT;
use crate::peer;
use crate::peer::frames::{self, CallFailure, Frame, Kind};
use crate::peer::messages::Proposed;
use crate::peer::startup_listener::StartupListener;
use crate::state::lifecycle::{state_directory, unusable};

/// Maximum number of join attempts.
const JOIN_ATTEMPTS: u32 = 30;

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
    let (cluster, node) = match &config.join {
        None => {
            let started = stored.map(|stored| stored.cluster).filter(|cluster| cluster.0 != 0);
            let cluster = started.unwrap_or_else(|| ClusterId(environment.chance.next_u64() | 1));
            // Store the cluster id before creating the log, so that a restart after a crash reuses it.
            identity::write(&*environment.disk, &config.data, &unfinished(cluster)).map_err(store)?;
            (cluster, NodeId(1))
        }
        Some(address) => {
            // Store the nonce before joining, so that a retry after a crash gets the same node id.
            identity::write(&*environment.disk, &config.data, &unfinished(ClusterId(0))).map_err(store)?;
            join(config, environment, listener, address, nonce).await?
        }
    };
    // Create the log before the identity, so that an identity without a log always means that the log was lost.
    let identity = StoredIdentity {
        node,
        ..unfinished(cluster)
    };
    log::begin(&*environment.disk, &config.data.join("log"), identity.into()).map_err(StartError::store)?;
    identity::write(&*environment.disk, &config.data, &identity).map_err(store)?;
    Ok((identity, config.join.is_none()))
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
            "{} contains data but no {IDENTITY_FILE} file, probably because a restore was interrupted. Empty the directory, \
             then restore again or join a cluster",
            data.display()
        )));
    }
    Ok(())
}

/// Verifies that the join address belongs to this node's cluster. A mismatch means that the wrong data directory was
/// given. An unreachable address is not an error, because that member may no longer exist.
async fn check_cluster(
    config: &Config,
    environment: &Environment,
    listener: &dyn Listener,
    stored: StoredIdentity,
) -> Result<(), StartError> {
    let Some(address) = &config.join else {
        return Ok(());
    };
    let startup_listener = StartupListener::new(environment, stored.nonce);
    let welcome = startup_listener.identify(listener, address).await;
    let Some(welcome) = welcome.filter(|welcome| welcome.cluster != stored.cluster) else {
        return Ok(());
    };
    Err(StartError::OtherCluster {
        data: config.data.clone(),
        found: format!("{:x}", stored.cluster.0),
        address: address.clone(),
        configured: format!("{:x}", welcome.cluster.0),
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
    let startup_listener = StartupListener::new(environment, stored.nonce);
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

async fn join(
    config: &Config,
    environment: &Environment,
    listener: &dyn Listener,
    address: &str,
    nonce: u64,
) -> Result<(ClusterId, NodeId), StartError> {
    let startup_listener = StartupListener::new(environment, nonce);
    let asking = async {
        let mut why = String::new();
        for _ in 0..JOIN_ATTEMPTS {
            match request_join(config, environment, &startup_listener, address, nonce).await {
                Ok((cluster, node)) => {
                    info!(%node, cluster = format!("{:x}", cluster.0), "joined a cluster");
                    return Ok((cluster, node));
                }
                Err(_) if startup_listener.called_itself() => return Err(StartError::JoinsItself(address.to_owned())),
                Err(error) if error.to_string() == why => {}
                Err(error) => {
                    why = error.to_string();
                    warn!(address, reason = why, "cannot join the cluster yet; retrying");
                }
            }
            environment.sleep(std::time::Duration::from_millis(500)).await;
        }
        Err(StartError::Join {
            address: address.to_owned(),
            reason: why,
        })
    };
    startup_listener.reject_during(listener, asking).await
}

async fn request_join(
    config: &Config,
    environment: &Environment,
    startup_listener: &StartupListener,
    address: &str,
    nonce: u64,
) -> Result<(ClusterId, NodeId), CallFailure> {
    let register = config.registration(nonce);
    let send = async |flags: &[bool]| {
        let connected = peer::connect(environment, address, &startup_listener.hello()).await;
        let (mut stream, welcome) = connected.map_err(CallFailure::new)?;
        let mut body = register.to_bytes();
        flags.iter().for_each(|flag| flag.encode(&mut body));
        let call = frames::exchange(&mut stream, Frame::new(Kind::Join, 1, body));
        let reply = environment::timeout(environment, PEER_CALL_TIMEOUT, call).await;
        let reply = reply
            .map_err(|_| CallFailure::new("the request timed out"))?
            .map_err(CallFailure::new)?;
        let reply = reply.ok_or_else(|| CallFailure::new("the connection was closed"))?;
        Ok::<_, CallFailure>((welcome.cluster, reply))
    };
    // Send the `named` flag only with the default name, because any other name is known to be explicit. A node replaces
    // a lost member of the same name only if its name was set explicitly.
    let mut response = None;
    if config.named && config.name == UNNAMED {
        // Releases before 0.3.0 reject a request with the `named` flag. It is then sent again without the flag.
        response = Some(send(&[config.learner, true]).await?).filter(|(_, reply)| reply.kind == Kind::Response);
    }
    let (cluster, reply) = match response {
        Some(response) => response,
        None if config.learner => send(&[true]).await?,
        None => send(&[]).await?,
    };
    if reply.kind != Kind::Response {
        return Err(CallFailure::new(String::from_utf8_lossy(&reply.body)));
    }
    match Proposed::from_bytes(&reply.body).map_err(CallFailure::new)? {
        Proposed::Registered(node) => Ok((cluster, node)),
        Proposed::Refused(reason) => Err(CallFailure::new(reason)),
        Proposed::Done(_) => Err(CallFailure::new("the cluster did not assign a node id")),
    }
}
