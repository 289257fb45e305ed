//! Decides from a survey whether an empty node joins a cluster, founds one, or waits. The functions are pure.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use machine::ClusterId;

use super::survey::{Response, Surveyed};
use crate::peer::empty_node::EmptyNode;
use crate::peer::seed::Seed;

/// The reason why an empty node neither joins nor founds a cluster yet.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Blocker {
    #[error("no member of a cluster responds at the addresses in --join: {0}")]
    NoMember(String),
    #[error(
        "the addresses in --join belong to different clusters: {0} and {1}. Correct --join, or stop the nodes of the \
         wrong cluster"
    )]
    SeveralClusters(String, String),
    #[error("the cluster at {0} has no leader yet")]
    NoLeader(String),
    #[error(
        "the cluster at {0} has no quorum, so it cannot admit this node. Start its other voters. If a majority of them \
         has lost its data, run `seachange recover` on the surviving members"
    )]
    NoQuorum(String),
    #[error("no leader of the promoted standbys responds. If their addresses have changed, add one to --join")]
    NoPromotedLeader,
    #[error("the member at {address} did not admit this node: {reason}")]
    NotAdmitted { address: String, reason: String },
    #[error("founding a cluster requires every address in --join to respond as an empty node: {0}")]
    FoundersAbsent(String),
    #[error(
        "{0} resolves to several nodes, so it cannot be a founder. With --bootstrap, list each founder's own address in \
         --join"
    )]
    SharedName(String),
    #[error(
        "{0} is the only founder, and the name may stand for other nodes too. List each founder's own address in --join; \
         a single founder must be an IP address or equal to its --advertise-peer"
    )]
    SoleName(String),
    #[error("{0} and {1} are the same node. List each founder once in --join")]
    Duplicate(String, String),
    #[error("the founder {0} only joins: it runs without --bootstrap, or has set aside a removed member's data")]
    OnlyJoins(String),
    #[error("the founder {address} has a different list of founders ({founders}). Give every node the same --join")]
    OtherFounders { address: String, founders: String },
    #[error("all founders are empty, and {0} is about to found the cluster")]
    Nominated(String),
    #[error("the founder {0} has not confirmed that all founders are empty; its log gives the reason")]
    Unconfirmed(String),
    #[error(
        "all founders are empty, but a member of an existing cluster has contacted this node from {0}. If that cluster \
         has lost its quorum, run `seachange recover` on the surviving members. Then add a member's address to --join. \
         To found a new cluster instead, stop the old members and restart the founders"
    )]
    Survivor(String),
}

/// Returns the members that responded. Fails if they belong to different clusters.
pub fn members(survey: &[Surveyed]) -> Result<Vec<(&Seed, ClusterId)>, Blocker> {
    let members: Vec<_> = survey.iter().flat_map(Surveyed::members).collect();
    let describe = |(seed, cluster): (&Seed, ClusterId)| format!("{:x} at {}", cluster.0, seed.socket);
    match members.windows(2).find(|pair| pair[0].1 != pair[1].1) {
        Some(pair) => Err(Blocker::SeveralClusters(describe(pair[0]), describe(pair[1]))),
        None => Ok(members),
    }
}

/// Returns the blocker of a node that only joins, and found no member.
pub fn no_member(survey: &[Surveyed]) -> Blocker {
    Blocker::NoMember(describe(survey.iter()))
}

fn describe<'a>(addresses: impl Iterator<Item = &'a Surveyed>) -> String {
    let state = |it: &Surveyed| format!("{} ({})", it.address, it.failure().unwrap_or("empty"));
    addresses.map(state).collect::<Vec<_>>().join(", ")
}

/// Returns the rejection, if every node other than the instance `own` rejected the handshake.
pub fn rejected_by_all(survey: &[Surveyed], own: u64) -> Option<(&Seed, &str)> {
    let mut rejection = None;
    for surveyed in survey {
        for (seed, response) in surveyed.responses.as_ref().ok()? {
            match response {
                Response::Rejected(reason) => rejection = Some((seed, reason.as_str())),
                Response::Empty(empty) if empty.instance == own => {}
                Response::Member(_) | Response::Empty(_) | Response::Absent(_) => return None,
            }
        }
    }
    rejection
}

/// Returns whether `address` can only ever stand for one node. Any other name may gain addresses as nodes start.
fn is_single_node(address: &str, own_address: &str) -> bool {
    address.parse::<SocketAddr>().is_ok()
        || address.starts_with("localhost:")
        || address.eq_ignore_ascii_case(own_address)
}

/// Returns whether every address permanently refers to the instance `own`, so that waiting is pointless.
pub fn is_only_itself(survey: &[Surveyed], own: u64, own_address: &str) -> bool {
    let is_own = |it: &Surveyed| it.empty_nodes().any(|empty| empty.instance == own);
    survey
        .iter()
        .all(|it| is_single_node(&it.address, own_address) && is_own(it))
}

/// The founders in the order of their list. Invariant: there is at least one, and all are distinct, empty and configured
/// with the same list.
pub struct Founders<'a>(Vec<(&'a str, &'a EmptyNode)>);

impl<'a> Founders<'a> {
    /// Validates a survey of the sorted list of founders in which no member responded.
    pub fn of(survey: &'a [Surveyed], own_address: &str) -> Result<Founders<'a>, Blocker> {
        if let Some(shared) = survey.iter().find(|it| is_shared(it)) {
            return Err(Blocker::SharedName(shared.address.clone()));
        }
        let empty = |it: &'a Surveyed| Some((it.address.as_str(), it.empty_nodes().next()?));
        let founders: Vec<_> = survey.iter().filter_map(empty).collect();
        if founders.is_empty() || founders.len() < survey.len() {
            let absent = survey.iter().filter(|it| it.empty_nodes().next().is_none());
            return Err(Blocker::FoundersAbsent(describe(absent)));
        }
        if let [(address, _)] = founders[..]
            && !is_single_node(address, own_address)
        {
            return Err(Blocker::SoleName(address.to_owned()));
        }
        for (position, (address, node)) in founders.iter().enumerate() {
            let address = (*address).to_owned();
            if let Some((first, _)) = founders[..position].iter().find(|(_, it)| it.instance == node.instance) {
                return Err(Blocker::Duplicate((*first).to_owned(), address));
            }
            if node.founders.is_empty() {
                return Err(Blocker::OnlyJoins(address));
            }
            if !node.founders.iter().eq(survey.iter().map(|it| &it.address)) {
                let founders = node.founders.join(",");
                return Err(Blocker::OtherFounders { address, founders });
            }
        }
        Ok(Founders(founders))
    }

    /// Returns the instance that may found the cluster: the first in the list.
    pub fn nominee(&self) -> u64 {
        self.0[0].1.instance
    }

    /// Succeeds if every founder has nominated the instance `own`. The nominations prove that all founders resolve the
    /// first address to the same process, and that none of them is joining another cluster.
    pub fn elect(&self, own: u64) -> Result<(), Blocker> {
        if self.nominee() != own {
            return Err(self.nominated());
        }
        let mut others = self.0[1..].iter();
        match others.find(|(_, node)| node.nominee != Some(own)) {
            Some((address, _)) => Err(Blocker::Unconfirmed((*address).to_owned())),
            None => Ok(()),
        }
    }

    pub fn nominated(&self) -> Blocker {
        Blocker::Nominated(self.0[0].0.to_owned())
    }
}

/// Returns whether an address stands for several nodes. One node may have both an IPv4 and an IPv6 address.
fn is_shared(surveyed: &Surveyed) -> bool {
    let families: BTreeSet<bool> = surveyed.responses().map(|(seed, _)| seed.socket.is_ipv4()).collect();
    let instances: BTreeSet<u64> = surveyed.empty_nodes().map(|empty| empty.instance).collect();
    surveyed.responses().count() > families.len() || instances.len() > 1
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIST: [&str; 3] = ["a:1", "b:1", "c:1"];

    fn empty(instance: u64, founders: &[&str], nominee: Option<u64>) -> Response {
        Response::Empty(EmptyNode {
            instance,
            founders: founders.iter().map(ToString::to_string).collect(),
            nominee,
        })
    }

    fn at(address: &str, responses: Vec<Response>) -> Surveyed {
        let seed = |number: u8| Seed {
            address: address.to_owned(),
            socket: SocketAddr::from(([127, 0, 0, number], 1)),
        };
        Surveyed {
            address: address.to_owned(),
            responses: Ok((1..).map(seed).zip(responses).collect()),
        }
    }

    /// Returns a survey in which the first two founders have nominated the first.
    fn with_third(third: Vec<Response>) -> Vec<Surveyed> {
        let agreeing = |instance| vec![empty(instance, &LIST, Some(1))];
        vec![at("a:1", agreeing(1)), at("b:1", agreeing(2)), at("c:1", third)]
    }

    fn elect(survey: &[Surveyed], own: u64) -> Result<(), Blocker> {
        Founders::of(survey, "own:1")?.elect(own)
    }

    #[test]
    fn only_the_first_founder_is_elected() {
        let survey = with_third(vec![empty(3, &LIST, Some(1))]);
        assert_eq!(elect(&survey, 1), Ok(()));
        for other in [2, 3, 4] {
            assert_eq!(elect(&survey, other), Err(Blocker::Nominated("a:1".into())));
        }
    }

    #[test]
    fn one_founder_can_block_the_founding() {
        let check = |third| elect(&with_third(third), 1).unwrap_err();
        let c = || "c:1".to_owned();
        let absent = || Response::Absent("down".into());
        assert_eq!(check(vec![absent()]), Blocker::FoundersAbsent("c:1 (down)".into()));
        assert_eq!(check(vec![empty(3, &LIST, None)]), Blocker::Unconfirmed(c()));
        assert_eq!(check(vec![empty(3, &LIST, Some(9))]), Blocker::Unconfirmed(c()));
        assert_eq!(check(vec![empty(3, &[], None)]), Blocker::OnlyJoins(c()));
        assert_eq!(
            check(vec![empty(2, &LIST, Some(1))]),
            Blocker::Duplicate("b:1".into(), c())
        );
        assert_eq!(
            check(vec![empty(3, &LIST, Some(1)), absent()]),
            Blocker::SharedName(c())
        );
        let other_list = check(vec![empty(3, &LIST[1..], Some(1))]);
        assert!(matches!(other_list, Blocker::OtherFounders { .. }), "{other_list}");
    }

    #[test]
    fn sole_founder_cannot_be_a_shared_name() {
        let alone = |address: &str| elect(&[at(address, vec![empty(1, &[address], None)])], 1);
        assert_eq!(alone("all:1"), Err(Blocker::SoleName("all:1".into())));
        assert_eq!(alone("own:1"), Ok(()));
        assert_eq!(alone("127.0.0.1:1"), Ok(()));
    }

    #[test]
    fn members_of_two_clusters_block_the_join() {
        let member = |cluster| Response::Member(ClusterId(cluster));
        assert_eq!(members(&with_third(vec![member(5), member(5)])).unwrap().len(), 2);
        let survey = with_third(vec![member(5), member(7)]);
        assert!(matches!(members(&survey), Err(Blocker::SeveralClusters(..))));
    }

    #[test]
    fn name_that_resolves_to_itself_may_gain_members() {
        let only_itself = |address| is_only_itself(&[at(address, vec![empty(1, &[], None)])], 1, "own:1");
        assert!(only_itself("127.0.0.1:1") && only_itself("own:1"));
        assert!(!only_itself("all:1"));
    }
}
