//! A model of the rows that each cluster shows if it serves, according to `docs/reference/migration-transforms.md`.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use super::application::{Row, Rows, Writes};
use super::mapping::Mapping;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Order {
    /// The key of a customer, who need not exist.
    pub buyer: String,
    pub total: u64,
    pub items: Option<u64>,
    pub expires_at: Option<u64>,
}

/// A write or, with `None`, a deletion.
#[derive(Debug, Clone)]
pub(super) enum Operation {
    Order { key: String, order: Option<Order> },
    Customer { key: String, name: Option<u64> },
}

/// The model. A `side` is the first (0) or the second (1) cluster.
#[derive(Debug, Clone)]
pub(super) struct Model {
    mapping: Mapping,
    /// The first cluster's orders.
    pub orders: BTreeMap<String, Order>,
    /// The name of each customer.
    customers: BTreeMap<String, u64>,
    /// The orders that the second cluster lacks.
    filtered: BTreeSet<String>,
    /// The orders whose rows the second cluster may have written itself.
    local: BTreeSet<String>,
    /// Whether the second cluster has ever served.
    has_switched: bool,
}

impl Model {
    pub fn new(mapping: Mapping) -> Model {
        Model {
            mapping,
            orders: BTreeMap::new(),
            customers: BTreeMap::new(),
            filtered: BTreeSet::new(),
            local: BTreeSet::new(),
            has_switched: false,
        }
    }

    /// Records that a cluster serves at log time `now`.
    pub fn advance(&mut self, side: usize, now: u64) {
        self.has_switched |= side == 1;
        let orders = &mut self.orders;
        orders.retain(|_, order| order.expires_at.is_none_or(|at| at > now));
    }

    fn shows(&self, side: usize, key: &str) -> bool {
        side == 0 || !self.filtered.contains(key)
    }

    /// Applies an operation in one cluster, and its replication to the other.
    pub fn apply(&mut self, side: usize, operation: &Operation) {
        if side == 0 && self.is_unpredictable(operation) {
            return;
        }
        match operation {
            Operation::Order { key, order } => self.write_order(side, key, order.as_ref()),
            Operation::Customer { key, name } => {
                match name {
                    Some(name) => self.customers.insert(key.clone(), *name),
                    None => self.customers.remove(key),
                };
                let rewritten = self.orders.iter().filter(|(_, it)| side == 1 && it.buyer == *key);
                self.local.extend(rewritten.map(|(key, _)| key.clone()));
            }
        }
    }

    fn write_order(&mut self, side: usize, key: &str, order: Option<&Order>) {
        // Only changes are replicated, so deleting an order that was filtered leaves it in the first cluster.
        if self.orders.get(key).filter(|_| self.shows(side, key)) == order {
            return;
        }
        self.filtered.remove(key);
        let Some(order) = order else {
            self.orders.remove(key);
            return;
        };
        self.orders.insert(key.to_owned(), order.clone());
        // The filter does not apply to the second cluster's writes.
        if side == 1 {
            self.local.insert(key.to_owned());
        } else if self.mapping == Mapping::Filter && order.total.is_multiple_of(3) {
            self.filtered.insert(key.to_owned());
        }
    }

    /// Returns whether the result of an operation in the first cluster depends on timing, in which case it is omitted.
    ///
    /// After a revert, a lookup requires a new migration. That migration leaves a local row alone if the source has
    /// removed it before the scan, but deletes it if the source removes it later.
    fn is_unpredictable(&self, operation: &Operation) -> bool {
        let may_remove_local_row = match operation {
            Operation::Customer { name, .. } => name.is_none(),
            Operation::Order { key, order } => {
                let retains_row = |(old, new): (&Order, &Order)| {
                    old.buyer == new.buyer && (new.expires_at.is_none() || new.expires_at == old.expires_at)
                };
                self.local.contains(key) && !self.orders.get(key).zip(order.as_ref()).is_some_and(retains_row)
            }
        };
        self.mapping == Mapping::Lookup && self.has_switched && may_remove_local_row
    }

    /// Returns the writes that perform an operation in a cluster's layout.
    pub fn writes(&self, side: usize, operation: &Operation) -> Writes {
        let mut next = self.clone();
        next.apply(side, operation);
        let (before, after) = (self.rows(side), next.rows(side));
        let ids = before.keys().chain(after.keys());
        let changed = ids.filter(|id| before.get(*id) != after.get(*id));
        changed.map(|id| (id.clone(), after.get(id).cloned())).collect()
    }

    pub fn rows(&self, side: usize) -> Rows {
        let mut rows = Rows::new();
        for (key, name) in &self.customers {
            let (document, expires_at) = (json!({"name": name}), None);
            rows.insert(format!("customers/{key}"), Row { document, expires_at });
        }
        for (key, order) in self.orders.iter().filter(|(key, _)| self.shows(side, key)) {
            for (id, document) in self.documents(side, key, order) {
                let expires_at = order.expires_at;
                rows.insert(id, Row { document, expires_at });
            }
        }
        rows
    }

    /// Returns the documents that store an order, by `TABLE/KEY`.
    fn documents(&self, side: usize, key: &str, order: &Order) -> Vec<(String, Value)> {
        let head = json!({"buyer": order.buyer, "total": order.total});
        let mut whole = head.clone();
        if let Some(items) = order.items {
            whole["items"] = json!([items]);
        }
        match (side, self.mapping) {
            (0, _) | (_, Mapping::Filter) => vec![(format!("orders/{key}"), whole)],
            (_, Mapping::Split) => {
                let mut documents = vec![(format!("orders/head-{key}"), head)];
                let lines = order.items.map(|items| json!({"items": [items]}));
                documents.extend(lines.map(|lines| (format!("lines/of-{key}"), lines)));
                documents
            }
            (_, Mapping::Lookup) => {
                (whole["id"], whole["buyer_name"]) = (json!(key), json!(self.customers.get(&order.buyer)));
                vec![(format!("orders/{}:{key}", order.buyer), whole)]
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn filter_applies_in_one_direction() {
        let mut model = Model::new(Mapping::Filter);
        // The cluster and the total of a write, and the total that each cluster then shows.
        for (side, total, expected) in [
            (0, Some(1), [Some(1), Some(1)]),
            (0, Some(3), [Some(3), None]),
            (1, None, [Some(3), None]),
            (1, Some(6), [Some(6), Some(6)]),
            (0, Some(9), [Some(9), None]),
            (1, Some(2), [Some(2), Some(2)]),
            (1, None, [None, None]),
        ] {
            let order = total.map(|total| Order {
                buyer: String::new(),
                total,
                items: None,
                expires_at: None,
            });
            let key = "a".to_owned();
            model.apply(side, &Operation::Order { key, order });
            let shown = |side| model.rows(side).get("orders/a")?.document["total"].as_u64();
            assert_eq!([0, 1].map(shown), expected, "{side}, {total:?}");
        }
    }
}
