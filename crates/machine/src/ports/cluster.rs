//! The interface that a node provides to the client-facing servers. It combines the individual ports.

use std::future::Future;
use std::pin::Pin;

use super::{Commands, Copies, Disks, Forwarding, Overview, Reads, Streams};

/// A boxed future that resolves to a response.
pub type Pending<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// All ports of a node. Code that needs only one of them should depend on that trait instead.
pub trait Cluster: Commands + Forwarding + Reads + Streams + Overview + Disks + Copies {}

impl<T: Commands + Forwarding + Reads + Streams + Overview + Disks + Copies> Cluster for T {}
