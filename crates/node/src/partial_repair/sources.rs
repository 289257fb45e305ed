//! The nodes from which a repair reads: the damaged node itself, and then the other members.

use std::collections::BTreeMap;

use bytes::Bytes;
use environment::{Environment, Stream};
use host::Registry;
use machine::log::codec::Codec;

use super::messages::Request;
use super::provider::Provider;
use crate::limits::SNAPSHOT_CREATE_TIMEOUT;
use crate::peer::frames::{self, Frame, Hello, Kind};
use crate::peer::{connect_for_repair, idle};
use crate::storage::repair::RepairContext;

/// The number of the source that is the damaged node.
pub const OWN: usize = 0;

pub struct Sources {
    environment: Environment,
    hello: Hello,
    own: Provider,
    members: Vec<Member>,
    /// The last failure of each source.
    failures: BTreeMap<usize, String>,
    pub received_bytes: u64,
}

struct Member {
    address: String,
    connection: Option<Box<dyn Stream>>,
    /// Whether a new connection has failed. The member is then not called again in this attempt.
    is_down: bool,
}

impl Sources {
    pub fn new(context: &RepairContext<'_>, registry: &Registry, calls_members: bool) -> Sources {
        let addresses = context.peers().into_iter().filter(|_| calls_members);
        Sources {
            environment: context.environment.clone(),
            hello: Hello::new(context.identity.cluster, context.identity.node),
            own: Provider::of_stopped_node(context, registry),
            members: addresses
                .map(|address| Member {
                    address,
                    connection: None,
                    is_down: false,
                })
                .collect(),
            failures: BTreeMap::new(),
            received_bytes: 0,
        }
    }

    pub fn count(&self) -> usize {
        1 + self.members.len()
    }

    /// Returns a source's response, or `None` after recording its failure.
    pub async fn call(&mut self, source: usize, request: &Request) -> Option<Bytes> {
        let request = Bytes::from(request.to_bytes());
        let response = match source.checked_sub(1).map(|member| &mut self.members[member]) {
            None => self.own.read(request).await.map(Bytes::from),
            Some(member) if member.is_down => return None,
            Some(member) => {
                let response = member.call(&self.environment, &self.hello, request).await;
                self.received_bytes += response.as_ref().map_or(0, |body| body.len() as u64);
                response.map_err(|reason| format!("{}: {reason}", member.address))
            }
        };
        response.map_err(|reason| self.failures.insert(source, reason)).ok()
    }

    /// Describes the members that could not be reached.
    pub fn unreachable(&self) -> Vec<&str> {
        let down = self.members.iter().zip(1..).filter(|(member, _)| member.is_down);
        down.filter_map(|(_, source)| self.failures.get(&source).map(String::as_str))
            .collect()
    }
}

impl Member {
    async fn call(&mut self, environment: &Environment, hello: &Hello, request: Bytes) -> Result<Bytes, String> {
        let request = Frame::new(Kind::RepairRead, 0, request);
        // The member may have closed an idle connection.
        let mut response = self.exchange(environment, &request).await;
        if response.is_err() {
            let connected = connect_for_repair(environment, &self.address, hello).await;
            response = match connected {
                Ok(stream) => {
                    self.connection = Some(stream);
                    self.exchange(environment, &request).await
                }
                Err(error) => Err(error.to_string()),
            };
        }
        self.is_down = response.is_err();
        match response? {
            Frame {
                kind: Kind::Response,
                body,
                ..
            } => Ok(body),
            Frame { body, .. } => Err(String::from_utf8_lossy(&body).into_owned()),
        }
    }

    async fn exchange(&mut self, environment: &Environment, request: &Frame) -> Result<Frame, String> {
        let mut stream = self.connection.take().ok_or("there is no connection")?;
        frames::write(&mut stream, request)
            .await
            .map_err(|error| error.to_string())?;
        let response = idle::read_frame(environment, &mut stream, SNAPSHOT_CREATE_TIMEOUT).await;
        let response = response
            .map_err(|_| "it did not respond")?
            .map_err(|error| error.to_string())?;
        self.connection = Some(stream);
        Ok(response.ok_or("it closed the connection")?)
    }
}
