//! Queries a peer for the member addresses that it knows.

use std::collections::BTreeMap;
use std::io;

use environment::{Environment, Stream, timeout};
use machine::NodeId;
use machine::log::codec::Codec;

use super::frames::{self, Frame, Hello, Kind, Welcome};
use super::seed::Seed;
use crate::limits::PEER_CALL_TIMEOUT;

/// The result of querying a peer address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AddressBook {
    /// Id of the node that responded.
    pub node: NodeId,
    /// The node's own address and the addresses that other members have announced to it. It is empty if the node's
    /// binary does not support the query.
    pub known: BTreeMap<NodeId, String>,
}

/// Queries the node that listens at `address`.
///
/// # Errors
/// Fails if the connection fails or the node rejects the hello.
pub async fn query(environment: &Environment, address: &str, hello: &Hello) -> io::Result<AddressBook> {
    Ok(ask(environment, super::connect(environment, address, hello).await?).await)
}

/// Like [`query`], but for one of the nodes behind a name.
pub async fn query_seed(environment: &Environment, seed: &Seed, hello: &Hello) -> io::Result<AddressBook> {
    Ok(ask(environment, seed.connect(environment, hello).await?).await)
}

async fn ask(environment: &Environment, (mut stream, welcome): (Box<dyn Stream>, Welcome)) -> AddressBook {
    let call = frames::exchange(&mut stream, Frame::new(Kind::AddressBook, 1, Vec::new()));
    let response = timeout(environment, PEER_CALL_TIMEOUT, call).await;
    let known = match response {
        Ok(Ok(Some(frame))) if frame.kind == Kind::Response => BTreeMap::from_bytes(&frame.body).ok(),
        _ => None,
    };
    AddressBook {
        node: welcome.node,
        known: known.unwrap_or_default(),
    }
}
