//! Whose a data directory is: found in it, or asked for and written into it.

use environment::{Environment, Listener, Stream};
use machine::codec::Codec;
use machine::{ClusterId, Level, NodeId, RegisterNode, UNNAMED};
use store::format::identity::{self, IDENTITY_FILE, StoredIdentity};
use store::log;
use tracing::{info, warn};

use crate::calls::Proposed;
use crate::condition::state_directory;
use crate::condition::unusable;
use crate::limits::PEER_CALL_TIMEOUT;
use crate::node::{Config, StartError};
use crate::peer;
use crate::peer::door::Door;
use crate::peer::frames::{self, Frame, Kind};
use crate::restore::RESTORE_STAGING;

/// How often a node that joins asks again.
const JOIN_ATTEMPTS: u32 = 30;

/// The identity of the data directory, and whether this node is to found its cluster.
///
/// # Errors
/// The disk failed, the file cannot be used, or the cluster could not be joined.
pub async fn of(
    config: &Config,
    environment: &Environment,
    listener: &dyn Listener,
) -> Result<(StoredIdentity, bool), StartError> {
    let store = |error: store::format::Error| StartError::Store(unusable(&error));
    let stored = identity::read(&*environment.disk, &config.data).map_err(store)?;
    if let Some(StoredIdentity { level, .. }) = stored.filter(|stored| stored.level > config.level_max) {
        return Err(StartError::Store(format!(
            "{} holds data of level {level}, and this binary knows levels up to {}: run a newer binary; nothing was changed",
            config.data.display(),
            config.level_max
        )));
    }
    if let Some(stored) = stored.filter(|stored| stored.node != NodeId(0)) {
        check_cluster(config, environment, listener, stored).await?;
        // Founding again does nothing where it has been done, and finishes it where a crash came in between.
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
            let begun = stored.map(|stored| stored.cluster).filter(|cluster| cluster.0 != 0);
            let cluster = begun.unwrap_or_else(|| ClusterId(environment.chance.next_u64() | 1));
            // Kept before the log is made, so that a start after a crash goes on with it.
            identity::write(&*environment.disk, &config.data, &unfinished(cluster)).map_err(store)?;
            (cluster, NodeId(1))
        }
        Some(address) => {
            // Kept before asking, so that asking again after a crash gives the same id.
            identity::write(&*environment.disk, &config.data, &unfinished(ClusterId(0))).map_err(store)?;
            join(config, environment, listener, (address, nonce)).await?
        }
    };
    // Before the identity: a node that has one and no log has lost it.
    let begun = log::begin(
        &*environment.disk,
        &config.data.join("log"),
        log::Identity { cluster, node },
    );
    begun.map_err(|error| StartError::Store(error.to_string()))?;
    let identity = StoredIdentity {
        cluster,
        node,
        nonce,
        level: Level(1),
    };
    identity::write(&*environment.disk, &config.data, &identity).map_err(store)?;
    Ok((identity, config.join.is_none()))
}

/// A log says nothing of the nonce under which its node is known, so no identity can be made up for it.
fn require_no_log(config: &Config, environment: &Environment) -> Result<(), StartError> {
    match log::exists(&*environment.disk, &config.data.join("log")) {
        Ok(false) => Ok(()),
        Ok(true) => Err(StartError::Store(format!(
            "{} holds a node's log, but not the file {IDENTITY_FILE} that says whose it is: if a restore into it did not end, \
             remove it and restore again; otherwise bring that file back, or let the node join as a new member: with an empty \
             directory (--data) and the peer address of a member (--join)",
            config.data.display()
        ))),
        Err(error) => Err(StartError::Store(error.to_string())),
    }
}

/// A restore writes the identity last. Founding a cluster over its other files would hide that it did not finish.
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

/// A node that was told to join goes on without asking, because whom it joined may be gone; but whoever answers there
/// must not be of another cluster: the directory is then not the one that was meant.
async fn check_cluster(
    config: &Config,
    environment: &Environment,
    listener: &dyn Listener,
    stored: StoredIdentity,
) -> Result<(), StartError> {
    let Some(address) = &config.join else {
        return Ok(());
    };
    let door = Door::new(environment, stored.nonce);
    let hello = door.hello();
    let asked = door.meanwhile(listener, peer::connect(environment, address, &hello));
    let Ok((_, welcome)) = asked.await else {
        return Ok(());
    };
    if welcome.cluster == stored.cluster {
        return Ok(());
    }
    Err(StartError::OtherCluster {
        data: config.data.clone(),
        found: format!("{:x}", stored.cluster.0),
        address: address.clone(),
        wanted: format!("{:x}", welcome.cluster.0),
    })
}

/// Refuses to start as a node that still answers where it ran before.
///
/// # Errors
/// [`StartError::RunsElsewhere`].
pub async fn require_gone(
    config: &Config,
    environment: &Environment,
    listener: &dyn Listener,
    (stored, before): (&StoredIdentity, &str),
) -> Result<(), StartError> {
    // That may be another name of this very port: then nobody answers but the door.
    let door = Door::new(environment, stored.nonce);
    let hello = door.hello();
    let asked = door.meanwhile(listener, peer::connect(environment, before, &hello));
    match asked.await {
        Ok((_, welcome)) if (welcome.cluster, welcome.node) == (stored.cluster, stored.node) => {
            Err(StartError::RunsElsewhere {
                data: config.data.clone(),
                node: stored.node,
                address: before.to_owned(),
            })
        }
        Ok(_) | Err(_) => Ok(()),
    }
}

async fn join(
    config: &Config,
    environment: &Environment,
    listener: &dyn Listener,
    (address, nonce): (&str, u64),
) -> Result<(ClusterId, NodeId), StartError> {
    let door = Door::new(environment, nonce);
    let asking = async {
        let mut why = String::new();
        for _ in 0..JOIN_ATTEMPTS {
            match ask(config, environment, &door, (address, nonce)).await {
                Ok((cluster, node)) => {
                    info!(%node, cluster = format!("{:x}", cluster.0), "joined a cluster");
                    return Ok((cluster, node));
                }
                Err(_) if door.called_itself() => return Err(StartError::JoinsItself(address.to_owned())),
                Err(error) if error == why => {}
                Err(error) => {
                    warn!(address, reason = error, "this node could not join yet: asking again");
                    why = error;
                }
            }
            environment.sleep(std::time::Duration::from_millis(500)).await;
        }
        Err(StartError::Join {
            address: address.to_owned(),
            why,
        })
    };
    door.meanwhile(listener, asking).await
}

async fn ask(
    config: &Config,
    environment: &Environment,
    door: &Door,
    (address, nonce): (&str, u64),
) -> Result<(ClusterId, NodeId), String> {
    let register = RegisterNode {
        nonce,
        name: config.name.clone(),
        peer_address: config.peer_address.clone(),
        http_address: config.http_address.clone(),
        level_max: config.level_max,
        binary: env!("CARGO_PKG_VERSION").to_owned(),
    };
    let send = async |flags: &[bool]| {
        let connected = peer::connect(environment, address, &door.hello()).await;
        let (mut stream, welcome) = connected.map_err(|error| error.to_string())?;
        let mut body = register.to_bytes();
        flags.iter().for_each(|flag| flag.encode(&mut body));
        let answer = ask_on(environment, &mut stream, (Kind::Join, body)).await?;
        Ok::<_, String>((welcome.cluster, answer))
    };
    // Only the default name is ambiguous: a node replaces a lost member of that name only if it was given the name explicitly.
    let mut response = None;
    if config.named && config.name == UNNAMED {
        // Releases before 0.3.0 fail a request that has the second flag.
        response = Some(send(&[config.learner, true]).await?).filter(|(_, answer)| answer.kind == Kind::Answer);
    }
    let (cluster, answer) = match response {
        Some(response) => response,
        None if config.learner => send(&[true]).await?,
        None => send(&[]).await?,
    };
    if answer.kind != Kind::Answer {
        return Err(String::from_utf8_lossy(&answer.body).into_owned());
    }
    match Proposed::from_bytes(&answer.body).map_err(|error| error.to_string())? {
        Proposed::Registered(node) => Ok((cluster, node)),
        Proposed::Refused(reason) => Err(reason),
        Proposed::Done(_) => Err("the cluster gave no node id".to_owned()),
    }
}

/// One call on a greeted connection.
async fn ask_on(
    environment: &Environment,
    stream: &mut Box<dyn Stream>,
    (kind, body): (Kind, Vec<u8>),
) -> Result<Frame, String> {
    let text = |error: std::io::Error| error.to_string();
    let call = async {
        let (id, body) = (1, body.into());
        frames::write(stream, &Frame { kind, id, body }).await?;
        frames::read(stream).await
    };
    let answer = environment::timeout(environment, PEER_CALL_TIMEOUT, call).await;
    let answer = answer.map_err(|_| "no answer in time".to_owned())?.map_err(text)?;
    answer.ok_or_else(|| "the connection was closed".to_owned())
}
