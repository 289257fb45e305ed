//! Conversion of a membership request to a plan.

use std::collections::BTreeSet;

use axum::extract::Request;
use client::wire::{Code, MembersRequest};
use machine::{Catalog, MembershipOptions, Newcomer, NodeId, PlanDirection, PlanMembers};

use crate::codes::ApiError;
use crate::routing::forward::Forward;
use crate::service::Api;

/// Parses a membership request. Also returns the buffered request, so that it can be forwarded to the leader.
pub(super) async fn read(api: &Api, request: Request) -> Result<(Forward, PlanMembers), ApiError> {
    let request = api.buffer_json(request, "a membership change").await?;
    let requested: MembersRequest = request.parse_json("{\"voters\": [names]}")?;
    let way = match (requested.one_step, requested.join_first) {
        (false, false) => PlanDirection::Joint,
        (true, false) => PlanDirection::OneStep,
        (false, true) => PlanDirection::BeforeData,
        (true, true) => {
            return Err(ApiError::malformed(
                "one_step and join_first are mutually exclusive; the request had no effect",
            ));
        }
    };
    let (_, catalog) = api.fresh_catalog().await?;
    let before = match &requested.before {
        Some(before) => resolve_names(&catalog, before)?,
        None => catalog.voters.clone(),
    };
    let (new, known): (Vec<String>, Vec<String>) = requested
        .voters
        .into_iter()
        .partition(|name| is_expected(&catalog, name));
    let plan = PlanMembers {
        before,
        voters: resolve_names(&catalog, &known)?,
        degrade: requested.allow_degraded,
        reason: requested.reason.unwrap_or_default(),
        options: MembershipOptions {
            demoted: resolve_names(&catalog, &requested.demote)?,
            dropped: resolve_names(&catalog, &requested.remove)?,
            direction: way,
            expected: expected(&new)?,
        },
    };
    Ok((request, plan))
}

/// Returns whether `name` is a `NAME=HOST:PORT` specification of a node that does not exist yet.
fn is_expected(catalog: &Catalog, name: &str) -> bool {
    name.contains('=') && !catalog.cluster.nodes.values().any(|node| node.name == name)
}

fn expected(names: &[String]) -> Result<Vec<Newcomer>, ApiError> {
    let read = |named: &String| {
        let (name, address) = named.rsplit_once('=')?;
        let (host, port) = address.rsplit_once(':')?;
        let is_address = !host.is_empty() && port.parse::<u16>().is_ok();
        is_address.then(|| Newcomer {
            name: name.to_owned(),
            peer_address: address.to_owned(),
        })
    };
    let refused = |named: &String| {
        let detail = format!("{named:?} is not a valid NAME=HOST:PORT for a new node; the request had no effect");
        ApiError::new(Code::ChangeRefused, detail)
    };
    names
        .iter()
        .map(|named| read(named).ok_or_else(|| refused(named)))
        .collect()
}

/// Resolves member names or ids to node ids. Unknown, ambiguous and duplicate names are rejected.
pub(crate) fn resolve_names(catalog: &Catalog, names: &[String]) -> Result<BTreeSet<NodeId>, ApiError> {
    let members = || catalog.cluster.nodes.keys().copied();
    let refused = |detail: &str| ApiError::new(Code::ChangeRefused, format!("{detail}; the request had no effect"));
    let find = |name: &String| {
        if let Some(id) = members().find(|id| id.to_string() == *name) {
            return Ok(id);
        }
        let found: Vec<NodeId> = members().filter(|id| catalog.node_name(*id) == *name).collect();
        match found[..] {
            [one] => Ok(one),
            [] => Err(refused(&format!(
                "member {name:?} does not exist: `GET /v1/members` lists the members"
            ))),
            _ => Err(refused(&format!(
                "{} members have the name {name:?}: use their ids",
                found.len()
            ))),
        }
    };
    let nodes: BTreeSet<NodeId> = names.iter().map(find).collect::<Result<_, _>>()?;
    if nodes.len() == names.len() {
        Ok(nodes)
    } else {
        Err(refused("a member is specified twice"))
    }
}
