//! The state of the proxied links between nodes and clients.

use tokio::sync::watch;

use crate::plan::{NODES, Way};

/// The initiator of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Caller {
    Node(usize),
    /// A client, or a node that forwards a client's request.
    Client,
    /// A joining node, which has no id yet.
    Nobody,
}

/// The treatment of traffic on a link.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Flow {
    Open,
    /// Traffic is stalled but not lost, as on a network that drops every packet for a while.
    Held,
    /// Existing connections are closed, and new ones are closed immediately.
    Cut,
}

/// The state of one link, and the number of times that its connections were reset.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Link {
    pub flow: Flow,
    pub resets: u32,
}

type Table = [[Link; NODES + 2]; NODES];

/// All links, indexed by destination and then by caller.
pub struct Links(watch::Sender<Table>);

/// A connection's subscription to the state of one link.
#[derive(Clone)]
pub struct Watched {
    table: watch::Receiver<Table>,
    to: usize,
    from: usize,
}

impl Caller {
    fn column(self) -> usize {
        match self {
            Caller::Node(number) => number.min(NODES + 1),
            Caller::Client => NODES,
            Caller::Nobody => NODES + 1,
        }
    }
}

impl Links {
    pub fn new() -> Links {
        let open = Link {
            flow: Flow::Open,
            resets: 0,
        };
        Links(watch::Sender::new([[open; NODES + 2]; NODES]))
    }

    pub fn watch(&self, from: Caller, to: usize) -> Watched {
        Watched {
            table: self.0.subscribe(),
            to,
            from: from.column(),
        }
    }

    /// Sets the links between a node and its peers.
    pub fn set_peers(&self, node: usize, way: Way, flow: Flow) {
        self.each_peer_link(node, way, |link| link.flow = flow);
    }

    /// Resets the connections between a node and its peers.
    pub fn reset_peers(&self, node: usize) {
        self.each_peer_link(node, Way::Both, |link| link.resets += 1);
    }

    fn each_peer_link(&self, node: usize, way: Way, change: impl Fn(&mut Link)) {
        self.0.send_modify(|table| {
            for other in (0..NODES).filter(|other| *other != node) {
                if way != Way::Outbound {
                    change(&mut table[node][other]);
                }
                if way != Way::Inbound {
                    change(&mut table[other][node]);
                }
            }
        });
    }

    /// Stalls the traffic between a node and the clients.
    pub fn hold_clients(&self, node: usize) {
        self.0
            .send_modify(|table| table[node][Caller::Client.column()].flow = Flow::Held);
    }

    /// Resets the connections between a node and the clients.
    pub fn reset_clients(&self, node: usize) {
        self.0
            .send_modify(|table| table[node][Caller::Client.column()].resets += 1);
    }

    pub fn open_all(&self) {
        self.0.send_modify(|table| {
            for link in table.iter_mut().flatten() {
                link.flow = Flow::Open;
            }
        });
    }
}

impl Watched {
    pub fn now(&mut self) -> Link {
        self.table.borrow_and_update()[self.to][self.from]
    }

    /// Waits until any link has changed since the last call to [`Watched::now`]. Never completes after the table is
    /// dropped.
    pub async fn changed(&mut self) {
        if self.table.changed().await.is_err() {
            std::future::pending::<()>().await;
        }
    }
}

#[test]
fn cutting_one_direction_leaves_the_other_open() {
    let links = Links::new();
    let flow = |from, to| links.watch(from, to).now().flow;
    links.set_peers(1, Way::Inbound, Flow::Cut);
    assert_eq!(flow(Caller::Node(0), 1), Flow::Cut);
    assert_eq!(flow(Caller::Node(1), 0), Flow::Open);
    assert_eq!(flow(Caller::Node(0), 2), Flow::Open);
    assert_eq!(flow(Caller::Client, 1), Flow::Open);
    links.set_peers(1, Way::Both, Flow::Held);
    assert_eq!([flow(Caller::Node(2), 1), flow(Caller::Node(1), 2)], [Flow::Held; 2]);
    links.open_all();
    assert_eq!(flow(Caller::Node(2), 1), Flow::Open);
    links.reset_peers(1);
    assert_eq!(links.watch(Caller::Node(1), 2).now().resets, 1);
}
