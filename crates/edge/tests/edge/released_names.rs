//! Generated clients derive their classes, functions and arguments from the OpenAPI document, so its names are stable.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use crate::description::operations;

const RELEASED: &str = include_str!("released_names.txt");

/// Returns the names of the schemas that `value` refers to, except for that of errors.
fn references(value: &Value) -> Vec<String> {
    let text = value.to_string();
    let names = text
        .split("#/components/schemas/")
        .skip(1)
        .filter_map(|rest| rest.split('"').next());
    names.filter(|name| *name != "Problem").map(str::to_owned).collect()
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

/// Returns the properties of a schema, including those of its parts. One that refers to a schema is `property=Schema`.
fn properties(schemas: &Value, schema: &Value) -> BTreeSet<String> {
    if let Some(reference) = schema["$ref"].as_str() {
        return properties(schemas, &schemas[reference.rsplit('/').next().unwrap()]);
    }
    let parts = items(&schema["allOf"]).chain(items(&schema["oneOf"]));
    let mut names: BTreeSet<String> = parts.flat_map(|part| properties(schemas, part)).collect();
    for (name, property) in schema["properties"].as_object().into_iter().flatten() {
        let targets = references(property);
        names.extend(targets.is_empty().then(|| name.clone()));
        names.extend(targets.iter().map(|target| format!("{name}={target}")));
    }
    names
}

/// Returns the names within each operation and schema. Parameters are numbered, because many clients pass them by position.
fn current_names() -> BTreeMap<String, BTreeSet<String>> {
    let document: Value = serde_json::from_slice(&edge::openapi()).unwrap();
    let schemas = &document["components"]["schemas"];
    let text = |value: &Value| value.as_str().unwrap().to_owned();
    let mut all = BTreeMap::new();
    for (name, schema) in schemas.as_object().unwrap() {
        all.insert(name.clone(), properties(schemas, schema));
    }
    for (method, path, operation) in operations() {
        let mut names = BTreeSet::from([format!(
            "{}.{}",
            text(&operation["tags"][0]),
            text(&operation["operationId"])
        )]);
        let parameters = items(&operation["parameters"]).enumerate();
        names.extend(parameters.map(|(at, parameter)| format!("{at}={}", text(&parameter["name"]))));
        for part in ["requestBody", "responses"] {
            names.extend(references(&operation[part]).iter().map(|name| format!("{part}={name}")));
        }
        all.insert(format!("{method} {path}"), names);
    }
    all
}

#[test]
fn released_names_are_retained() {
    let mut current = current_names();
    let mut missing = Vec::new();
    for line in RELEASED.lines().filter(|line| !line.starts_with('#')) {
        let (subject, released) = line.split_once(':').unwrap();
        let Some(names) = current.get_mut(subject) else {
            missing.push(subject.to_owned());
            continue;
        };
        let lost = released.split_whitespace().filter(|name| !names.remove(*name));
        missing.extend(lost.map(|name| format!("{subject}: {name}")));
    }
    assert!(missing.is_empty(), "released names are missing: {missing:#?}");
    // Print the lines to append at the next release.
    for (subject, names) in current {
        if !names.is_empty() || !RELEASED.contains(&format!("\n{subject}:")) {
            println!("{subject}: {}", Vec::from_iter(names).join(" "));
        }
    }
}

/// openapi-python-client selects a media type by the class of the body, which fails for a schema that accepts any value.
#[test]
fn untyped_body_has_one_media_type() {
    for (method, path, operation) in operations() {
        let content = operation["requestBody"]["content"].as_object().into_iter().flatten();
        let schemas: Vec<&Value> = content.filter_map(|(_, body)| body.get("schema")).collect();
        let is_typed = |schema: &&Value| schema.get("type").or(schema.get("$ref")).is_some();
        assert!(schemas.len() <= 1 || schemas.iter().all(is_typed), "{method} {path}");
    }
}
