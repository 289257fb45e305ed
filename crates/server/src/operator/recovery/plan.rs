use std::collections::{BTreeMap, BTreeSet};

use client::health::format::grouped;
use machine::{ClusterId, Index, NodeId, Recover, Term};
use node::PlannedLog;
use serde::{Deserialize, Serialize};

use super::survivor::Survivor;
use super::warnings;
use crate::operator::exit::CliError;

/// A recovery plan, as `recover plan` writes it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Plan {
    /// The member from whose log the cluster continues.
    pub survivor: Survivor,
    /// The names of the permanently lost members, by id.
    pub destroyed: BTreeMap<u64, String>,
    /// The names of the new voters, by id. If there are none, all survivors except learners and standbys vote.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub voters: BTreeMap<u64, String>,
    /// The last entry that any survivor knew to be committed.
    pub committed: u64,
    /// Whether the cluster may have acknowledged commands that are missing from every survivor's log.
    pub may_lose: bool,
    /// The operator's reason for the recovery.
    pub reason: String,
    /// The continuous backup, if it has entries that the survivor may lack or could not be read.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<PlannedBackup>,
}

/// The backup that a plan uses.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PlannedBackup {
    pub url: String,
    /// The backup's last entry, unless it could not be listed or compared with the survivor's log.
    pub last: Option<u64>,
}

impl Plan {
    /// Plans a recovery from the survivor whose last entry has the highest term and, among those, the highest index.
    ///
    /// # Errors
    /// Fails if the survivors belong to different clusters or form a quorum, or if a member is listed as neither a
    /// survivor nor destroyed.
    pub fn of(survivors: &[Survivor], destroyed: &[String], reason: String) -> Result<Plan, CliError> {
        // A damaged log may understate its last term, but the entries that its node has applied are committed.
        let applied = survivors.iter().filter(|it| it.damaged).map(|it| it.applied).max();
        let best = survivors
            .iter()
            .filter(|survivor| Some(survivor.last) >= applied)
            .max_by_key(|survivor| (survivor.last_term, survivor.last, !survivor.damaged, survivor.node));
        let best = best.ok_or_else(|| CliError::failed("no survivor was specified", ""))?;
        if let Some(other) = survivors.iter().find(|survivor| survivor.cluster != best.cluster) {
            let what = format!(
                "{} belongs to cluster {}, but {} belongs to cluster {}",
                best.name, best.cluster, other.name, other.cluster
            );
            return Err(CliError::failed(what, "Specify survivors of a single cluster."));
        }
        let known = survivors.iter().flat_map(|survivor| survivor.names.clone());
        let names: BTreeMap<u64, String> = known.collect();
        let dead = resolve_members(&names, destroyed)?;
        let alive: BTreeSet<u64> = survivors.iter().map(|survivor| survivor.node).collect();
        if let Some(name) = alive.iter().find_map(|node| dead.get(node)) {
            let what = format!("{name} cannot be both destroyed and a survivor");
            return Err(CliError::failed(what, ""));
        }
        let is_majority = |nodes: &BTreeSet<u64>, voters: &BTreeSet<u64>| (voters & nodes).len() * 2 > voters.len();
        // A damaged member cannot vote, and proves nothing about the entries that it had.
        let damaged: BTreeSet<u64> = survivors.iter().filter(|it| it.damaged).map(|it| it.node).collect();
        if best
            .voters
            .iter()
            .all(|voters| is_majority(&(&alive - &damaged), voters))
        {
            let what = "a majority of the voters has survived, so no recovery is needed";
            let remedy = "Start them, and remove the lost members with seachange members remove.";
            return Err(CliError::failed(what, remedy));
        }
        // Learners must be accounted for too, because one may have more entries than the other survivors.
        let is_unaccounted = |(node, _): &(&u64, &String)| !alive.contains(node) && !dead.contains_key(node);
        if let Some((node, name)) = names.iter().find(is_unaccounted) {
            let what = format!("{name} (node {node}) is a member, but is listed as neither a survivor nor destroyed");
            let remedy = "Run recover collect on it, or list it with --destroyed if it will never run again.";
            return Err(CliError::failed(what, remedy));
        }
        // Every committed entry is stored on a majority. If the lost members alone are not a majority, some survivor
        // therefore has it.
        let lost: BTreeSet<u64> = dead.keys().copied().chain(damaged).collect();
        Ok(Plan {
            survivor: best.clone(),
            committed: survivors.iter().map(|survivor| survivor.committed).max().unwrap_or(0),
            may_lose: best.voters.iter().any(|voters| is_majority(&lost, voters)),
            destroyed: dead,
            voters: BTreeMap::new(),
            backup: None,
            reason,
        })
    }

    /// Makes exactly these survivors the voters, unless the list is empty.
    ///
    /// # Errors
    /// Fails if a name or an id is not that of a survivor.
    pub fn with_voters(self, voters: &[String]) -> Result<Plan, CliError> {
        let voters = resolve_members(&self.survivors(), voters).map_err(|error| {
            let what = format!("among the survivors, {}", error.what);
            CliError::failed(what, "Give the name or id of a survivor with each --voter.")
        })?;
        Ok(Plan { voters, ..self })
    }

    /// Returns the ids of the named voters.
    pub fn voter_ids(&self) -> BTreeSet<NodeId> {
        self.voters.keys().copied().map(NodeId).collect()
    }

    fn survivors(&self) -> BTreeMap<u64, String> {
        let mut names = self.survivor.names.clone();
        names.retain(|node, _| !self.destroyed.contains_key(node));
        names
    }

    /// Describes which survivors vote once they have caught up.
    pub fn roles(&self) -> String {
        let votes = |node: &u64| {
            if self.voters.is_empty() {
                *node == self.survivor.node || !self.survivor.learners.contains(node)
            } else {
                self.voters.contains_key(node)
            }
        };
        let (voters, learners): (BTreeMap<_, _>, BTreeMap<_, _>) =
            self.survivors().into_iter().partition(|(node, _)| votes(node));
        let list = |names: BTreeMap<u64, String>| Vec::from_iter(names.into_values()).join(", ");
        let mut text = format!("voters after the recovery: {}", list(voters));
        if !learners.is_empty() {
            text += &format!("; without a vote: {}", list(learners));
            text.extend(
                self.voters
                    .is_empty()
                    .then_some(" (to change that, name all voters with --voter)"),
            );
        }
        text
    }

    /// Describes the plan's consequences for the operator.
    pub fn text(&self) -> String {
        let Survivor { name, last, .. } = &self.survivor;
        // The backup's entries are committed, and replace or confirm those of the survivor.
        let added = self.backup.as_ref().and_then(|backup| backup.last);
        let (last, committed) = (&added.unwrap_or(*last), added.unwrap_or(self.committed));
        let name = added.map_or(name.clone(), |last| {
            format!("{name} and the backup's entries up to {}", grouped(last))
        });
        let destroyed: Vec<&str> = self.destroyed.values().map(String::as_str).collect();
        let lost = if self.may_lose {
            format!(
                "commands acknowledged after entry {} may be lost\n{}",
                grouped(*last),
                warnings::lost_entries(*last)
            )
        } else {
            "no acknowledged commands are lost".to_owned()
        };
        let retained = match last.saturating_sub(committed) {
            0 => String::new(),
            retained => format!(
                "\nthe plan keeps {} entries that may never have been acknowledged: {} to {}",
                grouped(retained),
                grouped(committed + 1),
                grouped(*last)
            ),
        };
        if destroyed.is_empty() {
            return format!("the cluster continues from the log of {name}\n{lost}{retained}");
        }
        format!(
            "the cluster continues from the log of {name}, without {}\n{lost}{retained}\nif a majority of those \
                 members still runs anywhere, it keeps accepting commands: make sure that they are destroyed or \
                 permanently isolated",
            destroyed.join(" and ")
        )
    }

    /// Returns the cluster and last entry that the survivor's data directory must have, and the recovery entry to
    /// write.
    ///
    /// # Errors
    /// Fails if the plan is inconsistent.
    pub fn to_recovery(&self) -> Result<(PlannedLog, Recover), CliError> {
        let invalid = |what: &str| CliError::failed(what, "Create the plan again.");
        if self.destroyed.contains_key(&self.survivor.node) {
            return Err(invalid("the plan names its survivor as destroyed"));
        }
        let (index, term) = (Index(self.survivor.last), Term(self.survivor.last_term));
        let id = &self.survivor.cluster;
        let cluster = u64::from_str_radix(id, 16).map_err(|_| invalid(&format!("{id:?} is not a valid cluster id")))?;
        let entry = Recover {
            survivor: NodeId(self.survivor.node),
            dead: self.destroyed.keys().copied().map(NodeId).collect(),
            held: index,
            committed: Index(self.committed),
            reason: self.reason.clone(),
        };
        let (cluster, last) = (ClusterId(cluster), (index, term));
        Ok((
            PlannedLog {
                cluster,
                last,
                is_damaged: self.survivor.damaged,
            },
            entry,
        ))
    }
}

/// Resolves member names or ids to a map from id to name.
fn resolve_members(names: &BTreeMap<u64, String>, members: &[String]) -> Result<BTreeMap<u64, String>, CliError> {
    let find = |named: &String| {
        let is_match = |(node, name): &(&u64, &String)| *name == named || node.to_string() == *named;
        let found: Vec<(&u64, &String)> = names.iter().filter(is_match).collect();
        match found[..] {
            [(node, name)] => Ok((*node, name.clone())),
            [] => Err(CliError::failed(
                format!("no member is named {named:?}"),
                "Specify the names or ids of members.",
            )),
            _ => {
                let ids: Vec<String> = found.iter().map(|(node, _)| node.to_string()).collect();
                Err(CliError::failed(
                    format!("members {} have the name {named:?}", ids.join(" and ")),
                    "One may have replaced another recently. Give the id of each destroyed member with --destroyed.",
                ))
            }
        }
    };
    members.iter().map(find).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn survivor(node: u64, last: (u64, u64), voters: u64) -> Survivor {
        Survivor {
            damaged: false,
            cluster: "1".into(),
            node,
            name: format!("n{node}"),
            epoch: 1,
            last: last.0,
            last_term: last.1,
            committed: 90,
            applied: 80,
            digest: String::new(),
            voters: vec![(1..=voters).collect()],
            learners: BTreeSet::new(),
            names: (1..=voters).map(|node| (node, format!("n{node}"))).collect(),
        }
    }

    fn plan(survivors: &[Survivor], destroyed: &[&str]) -> Result<Plan, String> {
        let destroyed: Vec<String> = destroyed.iter().map(|name| (*name).to_owned()).collect();
        Plan::of(survivors, &destroyed, String::new()).map_err(|cli_error| cli_error.what)
    }

    #[test]
    fn term_takes_precedence_over_index() {
        let (old, new) = (survivor(1, (200, 3), 5), survivor(2, (100, 4), 5));
        let plan = plan(&[old, new], &["n3", "4", "n5"]).unwrap();
        assert_eq!((plan.survivor.node, plan.may_lose), (2, true));
        assert_eq!(plan.destroyed.keys().copied().collect::<Vec<_>>(), [3, 4, 5]);
        assert!(plan.text().contains("91 to 100"), "{}", plan.text());
        let (log, _) = plan.to_recovery().unwrap();
        assert_eq!((log.cluster, log.last), (ClusterId(1), (Index(100), Term(4))));
    }

    #[test]
    fn learners_vote_only_if_they_are_named() {
        let mut survivors = [1, 4].map(|node| survivor(node, (100 - node, 4), 3));
        survivors[0].names.insert(4, "n4".to_owned());
        survivors[0].learners.insert(4);
        let plan = plan(&survivors, &["n2", "n3"]).unwrap();
        assert!(plan.roles().contains(": n1; without a vote: n4 ("), "{}", plan.roles());
        let named = plan.clone().with_voters(&["n1".into(), "4".into()]).unwrap();
        assert_eq!(named.voter_ids(), [NodeId(1), NodeId(4)].into());
        assert!(named.roles().ends_with(": n1, n4"), "{}", named.roles());
        assert!(plan.with_voters(&["n2".into()]).is_err());
    }

    #[test]
    fn damaged_survivor_keeps_its_applied_entries() {
        let damaged = Survivor {
            damaged: true,
            applied: 200,
            ..survivor(1, (200, 2), 3)
        };
        let plan = plan(&[damaged, survivor(2, (100, 4), 3)], &["n3"]).unwrap();
        assert_eq!((plan.survivor.node, plan.may_lose), (1, true));
    }

    #[test]
    fn ambiguous_name_lists_the_ids() {
        let mut survivor = [survivor(1, (100, 4), 3)];
        survivor[0].names.insert(4, "n3".to_owned());
        let error = plan(&survivor, &["n2", "n3"]).unwrap_err();
        assert!(error.contains("3 and 4"), "{error}");
        assert!(plan(&survivor, &["n2", "3", "4"]).is_ok());
    }

    #[test]
    fn lossy_plan_warns_about_revocations() {
        let lossy = plan(&[survivor(1, (100, 4), 3)], &["n2", "n3"]).unwrap();
        assert!(lossy.text().contains("token revocations"), "{}", lossy.text());
        let lossless = plan(&[survivor(1, (100, 4), 2)], &["n2"]).unwrap();
        assert!(!lossless.text().contains("warning"), "{}", lossless.text());
    }

    #[test]
    fn losing_exactly_half_loses_no_commands() {
        let survivors = [survivor(1, (100, 4), 4), survivor(2, (90, 4), 4)];
        assert!(!plan(&survivors, &["n3", "n4"]).unwrap().may_lose);
    }

    #[test]
    fn unnecessary_or_incomplete_plan_is_rejected() {
        let one = || survivor(1, (100, 4), 3);
        let refused = |survivors: &[Survivor], destroyed: &[&str]| plan(survivors, destroyed).unwrap_err();
        let majority = [one(), survivor(2, (100, 4), 3)];
        let unnecessary = Plan::of(&majority, &["n3".to_owned()], String::new()).unwrap_err();
        assert!(unnecessary.remedy.contains("seachange members remove"), "{unnecessary}");
        assert!(refused(&[one()], &["n3"]).contains("n2 (node 2)"));
        assert!(refused(&[one()], &["n1", "n2", "n3"]).contains("cannot be both destroyed and a survivor"));
        assert!(refused(&[one()], &["x"]).contains("\"x\""));
        let other = Survivor {
            cluster: "2".into(),
            ..survivor(2, (1, 1), 3)
        };
        assert!(refused(&[one(), other], &["n3"]).contains("cluster 2"));
    }
}
