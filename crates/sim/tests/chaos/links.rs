//! The state of the proxied links between nodes and clients.

use tokio::sync::watch;

use crate::plan::{Direction, NODES};

/// The initiator of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Caller {
    Node(usize),
    /// A client, or a node that forwards a client's request.
    Client,
    /// A joining node, which has no id yet.
    Joiner,
}

/// The treatment of traffic on a link.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Flow {
    Open,
    /// Traffic is stalled but not lost, as on a network that drops every packet for a while.
    Stalled,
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
pub struct LinkWatcher {
    table: watch::Receiver<Table>,
    to: usize,
    from: usize,
}

impl Caller {
    fn column(self) -> usize {
        match self {
            Caller::Node(number) => number.min(NODES + 1),
            Caller::Client => NODES,
            Caller::Joiner => NODES + 1,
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

    pub fn watch(&self, from: Caller, to: usize) -> LinkWatcher {
        LinkWatcher {
            table: self.0.subscribe(),
            to,
            from: from.column(),
        }
    }

    /// Sets the links between a node and its peers.
    pub fn set_peers(&self, node: usize, way: Direction, flow: Flow) {
        self.each_peer_link(node, way, |link| link.flow = flow);
    }

    /// Resets the connections between a node and its peers.
    pub fn reset_peers(&self, node: usize) {
        self.each_peer_link(node, Direction::Both, |link| link.resets += 1);
    }

    fn each_peer_link(&self, node: usize, way: Direction, change: impl Fn(&mut Link)) {
        self.0.send_modify(|table| {
            for other in (0..NODES).filter(|other| *other != node) {
                if way != Direction::Outbound {
                    change(&mut table[node][other]);
                }
                if way != Direction::Inbound {
                    change(&mut table[other][node]);
                }
            }
        });
    }

    /// Stalls the traffic between a node and the clients.
    pub fn stall_clients(&self, node: usize) {
        self.0
            .send_modify(|table| table[node][Caller::Client.column()].flow = Flow::Stalled);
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

impl LinkWatcher {
    pub fn now(&mut self) -> Link {
        self.table.borrow_and_update()[self.to][self.from]
    }

    /// Waits until any link has changed since the last call to [`LinkWatcher::now`]. Never completes after the table is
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
    links.set_peers(1, Direction::Inbound, Flow::Cut);
    assert_eq!(flow(Caller::Node(0), 1), Flow::Cut);
    assert_eq!(flow(Caller::Node(1), 0), Flow::Open);
    assert_eq!(flow(Caller::Node(0), 2), Flow::Open);
    assert_eq!(flow(Caller::Client, 1), Flow::Open);
    links.set_peers(1, Direction::Both, Flow::Stalled);
    assert_eq!([flow(Caller::Node(2), 1), flow(Caller::Node(1), 2)], [Flow::Stalled; 2]);
    links.open_all();
    assert_eq!(flow(Caller::Node(2), 1), Flow::Open);
    links.reset_peers(1);
    assert_eq!(links.watch(Caller::Node(1), 2).now().resets, 1);
}
