//! Aliases for the type names of release 0.2.0, which generated a numbered copy of a record for each reference to it.

use std::collections::{BTreeMap, BTreeSet};

use super::model::{Model, Record, Type};
use super::syntax::pascal;

/// The maximum number of copies that are named. Nested references multiply them exponentially.
const COPIES_MAX: usize = 1000;

/// The names that release 0.2.0 never gave to a record.
const RESERVED: &str = "Any Array Client CommandReply Connection Deserialize Dict Error Failed List Literal Option \
                        Optional Promise Record Refused Serialize String Vec";

/// Maps each type name of release 0.2.0 that is still free to the current name of its record. `unavailable` lists the
/// further names that the generated code uses in this language.
pub fn aliases<'m>(model: &'m Model, unavailable: &[&str]) -> BTreeMap<String, &'m str> {
    let mut copies = Copies {
        records: model.records.iter().map(|it| (it.name.as_str(), it)).collect(),
        reserved: RESERVED.split(' ').collect(),
        named: BTreeMap::new(),
    };
    for command in &model.commands {
        copies.visit(&command.payload);
    }
    let class = format!("{}Client", pascal(&model.application));
    let is_free = |name: &str| !copies.records.contains_key(name) && !unavailable.contains(&name) && name != class;
    copies.named.retain(|name, _| is_free(name));
    copies.named
}

struct Copies<'m> {
    records: BTreeMap<&'m str, &'m Record>,
    reserved: BTreeSet<&'static str>,
    /// The current name of each copy's record.
    named: BTreeMap<String, &'m str>,
}

impl<'m> Copies<'m> {
    fn visit(&mut self, value: &Type) {
        if let Type::List(inner) | Type::Map(inner) | Type::Nullable(inner) = value {
            self.visit(inner);
        } else if let Type::Record(name) = value
            && let Some(record) = self.records.get(name.as_str()).copied()
            && self.named.len() < COPIES_MAX
        {
            record.fields.iter().for_each(|field| self.visit(&field.value));
            self.add(record);
        }
    }

    fn add(&mut self, record: &'m Record) {
        let numbered = (2..).map(|number| format!("{}{number}", record.stem));
        let mut names = [record.stem.clone()].into_iter().chain(numbered);
        let free = names.find(|name| !self.reserved.contains(name.as_str()) && !self.named.contains_key(name));
        if let Some(name) = free.filter(|_| self.named.len() < COPIES_MAX) {
            self.named.insert(name, &record.name);
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Map, Value, json};

    use super::*;

    fn model(commands: &[&str], schema: &Value) -> Model {
        let command = |name| json!({"name": name, "schemas": [{"schema": schema}]});
        let commands: Vec<Value> = commands.iter().map(command).collect();
        let manifest = json!({"application": "shop", "version": 1, "commands": commands});
        Model::of(&serde_json::from_value(manifest).unwrap()).unwrap()
    }

    #[test]
    fn free_released_names_become_aliases() {
        let address = json!({"$ref": "#/$defs/address"});
        let schema = json!({
            "type": "object", "properties": {"from": address, "to": {"type": "array", "items": address}},
            "$defs": {"address": {"type": "object", "properties": {"city": {}}}},
        });
        let check = |commands: &[&str], unavailable: &[&str]| json!(aliases(&model(commands, &schema), unavailable));
        assert_eq!(check(&["date"], &[]), json!({"Address2": "Address", "Date": "Date2"}));
        assert_eq!(check(&["date"], &["Date"]), json!({"Address2": "Address"}));
        // `Address2` has belonged to the second command since release 0.3.0.
        assert_eq!(
            check(&["ship", "bill"], &[]),
            json!({"Address3": "Address2", "Address4": "Address2"})
        );
    }

    #[test]
    fn nested_references_yield_few_aliases() {
        let mut schema = json!({"$ref": "#/$defs/a"});
        for (name, next) in ('a'..='g').zip('b'..) {
            let field = |number: u8| (number.to_string(), json!({"$ref": format!("#/$defs/{next}")}));
            let properties: Map<String, Value> = (0..30).map(field).collect();
            schema["$defs"][name.to_string()] = json!({"type": "object", "properties": properties});
        }
        let count = aliases(&model(&["add"], &schema), &[]).len();
        assert!((COPIES_MAX - 7..=COPIES_MAX).contains(&count), "{count}");
    }
}
