//! Updates the recorded addresses of another cluster when its members change.
//!
//! An operator may have specified a load balancer or a relay, which must not be bypassed. A list of addresses therefore
//! follows the members only if it has the address of one of them, and it retains its other addresses.

use std::collections::BTreeSet;

use super::cutover::are_addresses;
use crate::{Catalog, ClusterId, Decision, Feature, Serving, Subject, limits, refused};

impl Catalog {
    /// Returns the addresses that this cluster reports to others. A member whose node has never started has none.
    #[must_use]
    pub fn member_addresses(&self) -> Vec<String> {
        let mut addresses = self.http_addresses();
        addresses.retain(|address| !address.is_empty());
        addresses
    }

    /// Returns whether the addresses that a known cluster reports for its members are valid, and not yet recorded.
    #[must_use]
    pub fn has_new_members(&self, cluster: ClusterId, addresses: &[String]) -> bool {
        let reported: BTreeSet<String> = addresses.iter().cloned().collect();
        self.has(Feature::MemberAddresses)
            && are_addresses(addresses)
            && self.other_members.get(&cluster) != Some(&reported)
            && self.knows_cluster(cluster)
    }

    /// Returns whether a running migration from `cluster` lacks one of these addresses, and can be given them.
    #[must_use]
    pub fn has_new_source(&self, cluster: ClusterId, addresses: &[String]) -> bool {
        let mut running = self.migrations_from(cluster);
        self.has(Feature::MemberAddresses)
            && running.any(|(.., it)| addresses.iter().any(|address| !it.plan.from.contains(address)))
    }

    fn knows_cluster(&self, cluster: ClusterId) -> bool {
        let service = &self.cluster.service;
        let is_source = self.changes.values().any(|change| match &change.subject {
            Subject::Migration(migration) => migration.plan.cluster == cluster && !migration.plan.from.is_empty(),
            Subject::Takeover(takeover) => takeover.plan.cluster == cluster,
            Subject::Application(_) | Subject::Level(_) | Subject::Members(_) | Subject::Security(_) => false,
        });
        is_source
            || service.successors.contains_key(&cluster)
            || service.others().contains_key(&cluster)
            || self.lineage.relatives.contains_key(&cluster)
    }

    /// Records a cluster's members, and substitutes them for its previous members in every list of its addresses.
    pub(super) fn record_members(&mut self, cluster: ClusterId, addresses: &[String]) {
        if !self.has_new_members(cluster, addresses) {
            return;
        }
        let mut all = std::mem::take(&mut *self.other_members);
        all.retain(|other, _| self.knows_cluster(*other));
        let members: BTreeSet<String> = addresses.iter().cloned().collect();
        let previous = all.insert(cluster, members.clone()).unwrap_or_default();
        *self.other_members = all;
        for list in self.address_lists(cluster) {
            if list.iter().any(|address| previous.contains(address)) {
                list.retain(|address| !previous.contains(address) && !members.contains(address));
                list.extend(members.iter().cloned());
                list.truncate(limits::MIGRATION_ADDRESSES_MAX);
            }
        }
    }

    /// Returns every recorded list of a cluster's addresses.
    fn address_lists(&mut self, cluster: ClusterId) -> Vec<&mut Vec<String>> {
        let (service, mut lists) = (&mut self.cluster.service, Vec::new());
        lists.extend(service.successors.get_mut(&cluster));
        lists.extend(addresses_in(&mut service.serving, cluster));
        lists.extend(self.lineage.relatives.get_mut(&cluster).map(|it| &mut it.addresses));
        let origins = self.origins.values_mut().filter(|origin| origin.cluster == cluster);
        lists.extend(origins.map(|origin| &mut origin.addresses));
        for change in self.changes.values_mut() {
            match &mut change.subject {
                Subject::Migration(it) if it.plan.cluster == cluster => lists.push(&mut it.plan.from),
                Subject::Takeover(takeover) if takeover.plan.cluster == cluster => {
                    lists.push(&mut takeover.plan.from);
                    lists.extend(addresses_in(&mut takeover.before, cluster));
                }
                _ => {}
            }
        }
        lists
    }

    /// Replaces the source addresses of the running migrations from `cluster`.
    pub(super) fn set_source(&mut self, cluster: ClusterId, addresses: &[String]) -> Result<(), Decision> {
        if !are_addresses(addresses) {
            let max = limits::MIGRATION_ADDRESSES_MAX;
            let reason = format!("specify 1 to {max} addresses for the source cluster");
            return Err(refused("migration_invalid", reason));
        }
        let running = self
            .migrations_from(cluster)
            .filter(|(.., it)| !it.plan.from.is_empty());
        let running: Vec<_> = running.map(|(id, ..)| id).collect();
        for id in running {
            if let Some(migration) = self.migration_mut(id) {
                migration.plan.from = addresses.to_vec();
            }
            let origin = self.replications.get(&id).map(|state| state.origin);
            if let Some(origin) = origin.and_then(|origin| self.origins.get_mut(&origin)) {
                origin.addresses = addresses.to_vec();
            }
        }
        Ok(())
    }
}

fn addresses_in(serving: &mut Serving, cluster: ClusterId) -> Option<&mut Vec<String>> {
    match serving {
        Serving::Fenced { fence } | Serving::HandedOver { fence, .. } => {
            (fence.to == cluster).then_some(&mut fence.addresses)
        }
        Serving::Unresolved { pending, .. } => pending.get_mut(&cluster),
        Serving::Here | Serving::TakingOver { .. } => None,
    }
}
