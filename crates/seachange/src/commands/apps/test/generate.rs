//! Generates documents from a row schema, with a bias towards boundary values and towards the keys of other rows.

use machine::RowSchema;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use serde_json::{Map, Value};

/// The depth from which documents have only their required parts.
const DEPTH_OPTIONAL_MAX: usize = 8;
const DEPTH_MAX: usize = 32;
/// The number of values in one document, and of characters in one string.
const SIZE_MAX: u64 = 4096;
const ATTEMPTS_MAX: usize = 20;
const STRINGS: [&str; 12] = [
    "",
    " ",
    "a",
    "A",
    "Ada Lovelace",
    "n/a",
    "-1",
    "1.5",
    "a,b",
    "Müller 東京 🙂",
    "\"\\\n",
    "2024-02-29T23:59:59Z",
];
const TYPES: [&str; 6] = ["null", "boolean", "integer", "string", "array", "object"];

pub(super) struct Generator {
    pub rng: SmallRng,
    /// The keys of the generated rows are the numbers from 1 to this one.
    keys: u32,
    values: u64,
}

impl Generator {
    pub fn new(seed: u64, keys: u32) -> Generator {
        Generator {
            rng: SmallRng::seed_from_u64(seed),
            keys,
            values: 0,
        }
    }

    pub fn key(&mut self) -> u32 {
        self.rng.random_range(1..=self.keys)
    }

    /// Returns a valid document, if it finds one.
    pub fn document(&mut self, schema: &RowSchema) -> Option<Value> {
        let root = json::parse(schema.text().as_bytes()).ok()?;
        (0..ATTEMPTS_MAX).find_map(|_| {
            self.values = 0;
            self.value(&root, &root, 0)
                .filter(|it| schema.violation(it.to_string().as_bytes()).is_none())
        })
    }

    fn pick<'s>(&mut self, list: &'s Value) -> Option<&'s Value> {
        list.as_array()?.choose(&mut self.rng)
    }

    fn value(&mut self, root: &Value, schema: &Value, depth: usize) -> Option<Value> {
        self.values += 1;
        if depth > DEPTH_MAX || self.values > SIZE_MAX || *schema == false {
            return None;
        }
        if let Some(value) = schema
            .get("const")
            .or_else(|| self.pick(&schema["enum"]))
            .or_else(|| self.pick(&schema["examples"]))
        {
            return Some(value.clone());
        }
        let mut parts = Vec::from_iter(
            schema["$ref"]
                .as_str()
                .and_then(|it| root.pointer(it.strip_prefix('#')?)),
        );
        parts.extend(["anyOf", "oneOf"].into_iter().filter_map(|it| self.pick(&schema[it])));
        parts.extend(schema["allOf"].as_array().into_iter().flatten());
        let mut value = if parts.is_empty() || schema.get("properties").is_some() {
            self.of_type(root, schema, depth)?
        } else {
            Value::Null
        };
        for part in parts {
            match (&mut value, self.value(root, part, depth + 1)?) {
                (Value::Object(fields), Value::Object(more)) => fields.extend(more),
                (_, other) => value = other,
            }
        }
        Some(value)
    }

    fn of_type(&mut self, root: &Value, schema: &Value, depth: usize) -> Option<Value> {
        let kind = self.pick(&schema["type"]).unwrap_or(&schema["type"]).as_str();
        let kind = kind
            .or(schema.get("properties").and(Some("object")))
            .or(TYPES.choose(&mut self.rng).copied())?;
        let optional = if depth < DEPTH_OPTIONAL_MAX {
            self.rng.random_range(0..4)
        } else {
            0
        };
        Some(match kind {
            "boolean" => self.rng.random_bool(0.5).into(),
            "integer" | "number" => self.number(schema, kind == "integer")?,
            "string" => {
                let text = if self.rng.random_bool(0.5) {
                    self.key().to_string()
                } else {
                    (*STRINGS.choose(&mut self.rng)?).to_owned()
                };
                let length = bounded(text.chars().count() as u64, &schema["minLength"], &schema["maxLength"]);
                String::from_iter(text.chars().chain(std::iter::repeat('x')).take(length)).into()
            }
            "array" => {
                let positions = 0..bounded(optional, &schema["minItems"], &schema["maxItems"]);
                positions
                    .map(|at| {
                        self.value(
                            root,
                            schema["prefixItems"].get(at).unwrap_or(&schema["items"]),
                            depth + 1,
                        )
                    })
                    .collect::<Option<Value>>()?
            }
            "object" => self.object(root, schema, depth, optional)?.into(),
            _ => Value::Null,
        })
    }

    fn object(&mut self, root: &Value, schema: &Value, depth: usize, optional: u64) -> Option<Map<String, Value>> {
        let (mut fields, declared, others) = (
            Map::new(),
            schema["properties"].as_object(),
            &schema["additionalProperties"],
        );
        for (name, field) in declared.into_iter().flatten() {
            let is_required = schema["required"]
                .as_array()
                .is_some_and(|all| all.iter().any(|it| it == name));
            if is_required || optional > 0 && self.rng.random_bool(0.75) {
                fields.insert(name.clone(), self.value(root, field, depth + 1)?);
            }
        }
        for _ in (0..optional).filter(|_| declared.is_none() && *others != false) {
            fields.insert(self.key().to_string(), self.value(root, others, depth + 1)?);
        }
        Some(fields)
    }

    fn number(&mut self, schema: &Value, is_integer: bool) -> Option<Value> {
        let mut numbers = Vec::from([0, 1, -1, 1 << 31].map(|it: i64| Value::from(it)));
        numbers.extend((0..6).map(|_| Value::from(self.key())));
        numbers.extend([0.1, -1.005, 1e21].map(Value::from).into_iter().filter(|_| !is_integer));
        numbers.extend(
            ["minimum", "maximum"]
                .into_iter()
                .filter_map(|it| schema.get(it).cloned()),
        );
        let range = schema["minimum"].as_f64().unwrap_or(f64::MIN)..=schema["maximum"].as_f64().unwrap_or(f64::MAX);
        numbers.retain(|it| it.as_f64().is_some_and(|it| range.contains(&it)));
        numbers.choose(&mut self.rng).cloned()
    }
}

fn bounded(length: u64, min: &Value, max: &Value) -> usize {
    length
        .max(min.as_u64().unwrap_or(0))
        .min(max.as_u64().unwrap_or(SIZE_MAX))
        .min(SIZE_MAX) as usize
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recursive_schemas_end() {
        let tree = r##"{"properties": {"next": {"anyOf": [{"$ref": "#"}, {"type": "null"}]}}, "required": ["next"]}"##;
        let endless = r##"{"type": "array", "minItems": 9999999999, "items": {"$ref": "#"}}"##;
        let [tree, endless] = [tree, endless].map(|it| Generator::new(1, 1).document(&RowSchema::new(it.to_owned())));
        assert!(tree.unwrap().get("next").is_some() && endless.is_none());
    }
}
