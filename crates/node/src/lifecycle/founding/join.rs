//! The requests with which an empty node becomes a member.

use environment::{Environment, Stream, timeout};
use futures::future::select_ok;
use machine::log::codec::Codec;
use machine::standby::Era;
use machine::{ClusterId, NodeId, UNNAMED};

use super::standby_join;
use super::survey::hello;
use crate::lifecycle::node::Config;
use crate::limits::{PEER_CALL_TIMEOUT, PEER_PROPOSE_TIMEOUT};
use crate::peer;
use crate::peer::frames::{self, CallFailure, Frame, Kind};
use crate::peer::messages::{LogEnd, Proposed};
use crate::peer::seed::Seed;

/// Returns the first of `members` that has a leader whose quorum responds. `members` must not be empty.
///
/// With `era`, the leader must be in that era or a later one. The voters that a promotion has replaced may still have a quorum.
pub async fn with_quorum<'a>(
    environment: &Environment,
    members: &[(&'a Seed, ClusterId)],
    era: Option<Era>,
) -> Option<(&'a Seed, ClusterId)> {
    let checks = members
        .iter()
        .map(|member| Box::pin(async move { confirm_quorum(environment, member.0, era).await.map(|()| *member) }));
    select_ok(checks).await.ok().map(|(member, _)| member)
}

/// Succeeds if the member's leader serves a read index. That the member names a leader is not enough: it assumes the
/// last leader until another is elected.
async fn confirm_quorum(environment: &Environment, seed: &Seed, era: Option<Era>) -> Result<(), CallFailure> {
    let (mut stream, _) = seed.connect(environment, &hello()).await.map_err(CallFailure::new)?;
    let leader = exchange(environment, &mut stream, Kind::LeaderAddress, Vec::new()).await?;
    // A leader names no other leader.
    if leader.kind == Kind::Response {
        let address = String::from_bytes(&leader.body).map_err(CallFailure::new)?;
        let connected = peer::connect(environment, &address, &hello()).await;
        (stream, _) = connected.map_err(CallFailure::new)?;
    }
    let Some(era) = era else {
        return body_of(exchange(environment, &mut stream, Kind::ReadIndex, Vec::new()).await?).map(drop);
    };
    let end = body_of(exchange(environment, &mut stream, Kind::LogEnd, Vec::new()).await?)?;
    if Era::of(LogEnd::from_bytes(&end).map_err(CallFailure::new)?.term) < era {
        return Err(CallFailure::new("a promotion has replaced this leader"));
    }
    Ok(())
}

/// Registers this node through the member `seed` of `cluster`, and returns the assigned id.
pub async fn register(
    config: &Config,
    environment: &Environment,
    (seed, cluster): (&Seed, ClusterId),
    nonce: u64,
) -> Result<NodeId, CallFailure> {
    let register = config.registration(nonce);
    let is_rejoining = standby_join::era(config, environment)
        .map_err(CallFailure::new)?
        .is_some();
    let send = async |flags: &[bool], zone: Option<&String>| {
        let (mut stream, welcome) = seed.connect(environment, &hello()).await.map_err(CallFailure::new)?;
        if welcome.cluster != cluster {
            return Err(CallFailure::new("the address now belongs to another cluster"));
        }
        let mut body = register.to_bytes();
        flags.iter().for_each(|flag| flag.encode(&mut body));
        zone.into_iter().for_each(|zone| zone.encode(&mut body));
        if is_rejoining {
            true.encode(&mut body);
        }
        exchange(environment, &mut stream, Kind::Join, body).await
    };
    // Send the `named` flag only with the default name, because any other name is known to be explicit. A node replaces
    // a lost member of the same name only if its name was set explicitly.
    let named = config.named && config.name == UNNAMED;
    let mut response = None;
    if config.standby || !config.zone.is_empty() {
        // The zone decides whether the node becomes a standby. Releases before 0.5.0 reject a request that has it.
        let reply = send(&[config.learner, named, config.standby], Some(&config.zone)).await?;
        response = Some(reply).filter(|reply| reply.kind == Kind::Response);
        if response.is_none() && config.standby {
            return Err(CallFailure::new(
                "the member's release has no standbys: upgrade the cluster to level 5 first",
            ));
        }
    }
    if named && response.is_none() {
        // Releases before 0.3.0 reject a request with the `named` flag. It is then sent again without the flag.
        response = Some(send(&[config.learner, true], None).await?).filter(|reply| reply.kind == Kind::Response);
    }
    let reply = match response {
        Some(response) => response,
        None if config.learner => send(&[true], None).await?,
        None => send(&[], None).await?,
    };
    match Proposed::from_bytes(&body_of(reply)?).map_err(CallFailure::new)? {
        Proposed::Registered(node) => Ok(node),
        Proposed::Refused(reason) => Err(CallFailure::new(reason)),
        Proposed::Done(_) => Err(CallFailure::new("the cluster did not assign a node id")),
    }
}

/// Asks a member whether its cluster is paused. Fails if the member runs release 0.3.0 or earlier.
pub async fn is_paused(environment: &Environment, seed: &Seed) -> Result<bool, CallFailure> {
    let (mut stream, _) = seed.connect(environment, &hello()).await.map_err(CallFailure::new)?;
    let reply = exchange(environment, &mut stream, Kind::IsPaused, Vec::new()).await?;
    bool::from_bytes(&body_of(reply)?).map_err(CallFailure::new)
}

async fn exchange(
    environment: &Environment,
    stream: &mut Box<dyn Stream>,
    kind: Kind,
    body: Vec<u8>,
) -> Result<Frame, CallFailure> {
    let call = frames::exchange(stream, Frame::new(kind, 1, body));
    // A join commits up to three entries in sequence.
    let limit = if kind == Kind::Join {
        2 * PEER_PROPOSE_TIMEOUT
    } else {
        PEER_CALL_TIMEOUT
    };
    let reply = timeout(environment, limit, call).await;
    let reply = reply.map_err(|_| CallFailure::new("the request timed out"))?;
    let reply = reply.map_err(CallFailure::new)?;
    reply.ok_or_else(|| CallFailure::new("the connection was closed"))
}

fn body_of(reply: Frame) -> Result<bytes::Bytes, CallFailure> {
    if reply.kind == Kind::Response {
        Ok(reply.body)
    } else {
        Err(CallFailure::new(String::from_utf8_lossy(&reply.body)))
    }
}
