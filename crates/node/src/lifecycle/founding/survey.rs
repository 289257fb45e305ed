//! Asks the nodes at the join addresses whether they belong to a cluster.

use std::io;

use environment::Environment;
use futures::future::join_all;
use machine::{ClusterId, NodeId};

use super::compat;
use crate::peer::empty_node::{EMPTY_CALLER, EmptyNode};
use crate::peer::frames::{Hello, Starting, Welcome};
use crate::peer::seed::Seed;

/// The state of the node at one socket.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Response {
    Member(ClusterId),
    Empty(EmptyNode),
    /// The node is unreachable, or has data and is still starting.
    Absent(String),
    /// The handshake failed for a reason that waiting is unlikely to fix, such as an untrusted certificate.
    Rejected(String),
}

/// The responses from one join address.
#[derive(Debug, Clone)]
pub struct Surveyed {
    pub address: String,
    /// The response from each socket, or the reason why the address does not resolve.
    pub responses: Result<Vec<(Seed, Response)>, String>,
}

/// Returns the hello of a node without data.
pub fn hello() -> Hello {
    Hello {
        peer_address: EMPTY_CALLER.to_owned(),
        ..Hello::new(ClusterId(0), NodeId(0))
    }
}

/// Contacts every socket of every address concurrently. The results have the order of `addresses`.
pub async fn survey(environment: &Environment, addresses: &[String]) -> Vec<Surveyed> {
    join_all(addresses.iter().map(|address| survey_address(environment, address))).await
}

pub async fn survey_address(environment: &Environment, address: &str) -> Surveyed {
    let ask = |seed: Seed| async move {
        let connected = seed.connect(environment, &hello()).await;
        (seed, classify(connected.map(|(_, welcome)| welcome)))
    };
    let responses = match Seed::resolve(environment, address).await {
        Ok(seeds) => Ok(join_all(seeds.into_iter().map(ask)).await),
        Err(error) => Err(error.to_string()),
    };
    Surveyed {
        address: address.to_owned(),
        responses,
    }
}

fn classify(handshake: io::Result<Welcome>) -> Response {
    let error = match handshake {
        Ok(welcome) => return Response::Member(welcome.cluster),
        Err(error) => error,
    };
    if let Some(empty) = EmptyNode::of(&error) {
        return Response::Empty(empty);
    }
    let reason = error.to_string();
    let is_invalid = matches!(
        error.kind(),
        io::ErrorKind::InvalidData | io::ErrorKind::PermissionDenied
    );
    if is_invalid && !Starting::is_cause_of(&error) && !compat::means_starting(&reason) {
        Response::Rejected(reason)
    } else {
        Response::Absent(reason)
    }
}

impl Surveyed {
    pub fn responses(&self) -> impl Iterator<Item = &(Seed, Response)> {
        self.responses.iter().flatten()
    }

    /// Returns the members at this address, each with its cluster.
    pub fn members(&self) -> impl Iterator<Item = (&Seed, ClusterId)> {
        self.responses().filter_map(|(seed, response)| match response {
            Response::Member(cluster) => Some((seed, *cluster)),
            Response::Empty(_) | Response::Absent(_) | Response::Rejected(_) => None,
        })
    }

    /// Returns the empty nodes at this address.
    pub fn empty_nodes(&self) -> impl Iterator<Item = &EmptyNode> {
        self.responses().filter_map(|(_, response)| match response {
            Response::Empty(empty) => Some(empty),
            Response::Member(_) | Response::Absent(_) | Response::Rejected(_) => None,
        })
    }

    /// Returns the reason why the lookup or a handshake failed, if any did.
    pub fn failure(&self) -> Option<&str> {
        let failed = self.responses().find_map(|(_, response)| match response {
            Response::Absent(reason) | Response::Rejected(reason) => Some(reason),
            Response::Member(_) | Response::Empty(_) => None,
        });
        failed.or(self.responses.as_ref().err()).map(String::as_str)
    }
}
