//! The jq programs with which the table `orders` can be migrated.

use client::wire::{LookupSpec, MappingSpec, TableRules};

const FILTER: &str = ".document.total % 3 != 0";

const SPLIT: &str = r#"
    {key: ("head-" + .key), document: (.document | del(.items))},
    {table: "lines", key: ("of-" + .key), document: (if .document.items then {items: .document.items} else null end)}"#;
const MERGE: &str = r#"
    if .source_table == "lines" then {key: .key[3:], document, fields: ["items"]}
    else {key: .key[5:], document, except: ["items"]} end"#;

const JOIN: &str = r#"
    {key: (.document.buyer + ":" + .key), document: (.document + {id: .key, buyer_name: .lookup.buyer.name})}"#;
const UNJOIN: &str = "{key: .document.id, document: (.document | del(.id) | del(.buyer_name))}";

/// The rules for migrating orders.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mapping {
    /// Leaves behind the orders whose total is a multiple of three.
    Filter,
    /// Changes each order's key, and moves its items, if it has any, to a row of the table `lines`.
    Split,
    /// Prefixes each order's key with its buyer, and adds the buyer's name from the table `customers`.
    Lookup,
}

impl Mapping {
    /// Every mapping.
    pub const ALL: [Mapping; 3] = [Mapping::Filter, Mapping::Split, Mapping::Lookup];

    pub(in crate::workloads::migration) fn spec(self) -> MappingSpec {
        let mut rules = TableRules::new("orders");
        match self {
            Mapping::Filter => rules.filter = Some(FILTER.to_owned()),
            Mapping::Split => {
                (rules.map, rules.reverse_map) = (Some(SPLIT.to_owned()), Some(MERGE.to_owned()));
                rules.targets.push("lines".to_owned());
            }
            Mapping::Lookup => {
                (rules.map, rules.reverse_map) = (Some(JOIN.to_owned()), Some(UNJOIN.to_owned()));
                let buyer = LookupSpec::new("buyer", "customers", ".document.buyer");
                rules.lookups.push(buyer);
            }
        }
        let mut spec = MappingSpec::default();
        spec.tables.push(rules);
        spec
    }

    /// Returns the name of the loss that a switch to the second cluster must accept.
    pub(in crate::workloads::migration) fn loss(self) -> Option<&'static str> {
        (self == Mapping::Filter).then_some("shop.orders:filtered")
    }
}
