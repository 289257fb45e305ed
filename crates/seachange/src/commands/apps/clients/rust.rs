//! Generates Rust clients on top of the `seachange-client` crate, which handles sessions and retries.

use super::model::{Field, Model, Record, Type};
use super::syntax::{Scope, doc_comment, pascal, snake};

/// Keywords that can name a field or function as raw identifiers (`r#`).
const KEYWORDS: [&str; 38] = [
    "abstract", "as", "async", "await", "become", "box", "break", "const", "continue", "do", "dyn", "else", "enum",
    "extern", "final", "fn", "for", "gen", "if", "impl", "in", "let", "loop", "macro", "match", "mod", "move", "mut",
    "override", "priv", "pub", "ref", "return", "static", "struct", "trait", "type", "use",
];
/// The continuation of [`KEYWORDS`].
const MORE_KEYWORDS: [&str; 10] = [
    "true", "false", "typeof", "unsafe", "unsized", "virtual", "where", "while", "try", "yield",
];
/// Keywords that cannot be raw identifiers, and methods that every client has.
const RESERVED: [&str; 4] = ["crate", "self", "send", "super"];

pub fn write(model: &Model) -> String {
    let class = pascal(&model.application);
    let mut out = format!(
        "//! Client of the application {}, version {}, written by `seachange app client`.\n",
        model.application, model.version
    );
    doc_comment(&mut out, "//!", &model.about);
    out.push_str(
        "\nuse client::wire::CommandReply;\nuse client::{Client, Error};\nuse serde::{Deserialize, Serialize};\n",
    );
    model.records.iter().for_each(|record| out.push_str(&structure(record)));
    out.push_str(&format!(
        "\n/// Sends commands to the application.\n#[derive(Clone)]\npub struct {class}Client(pub Client);\n\nimpl {class}Client {{\n"
    ));
    let mut methods = Scope::reserving(&RESERVED);
    for command in &model.commands {
        let (name, payload) = (identifier(&mut methods, &command.name), type_name(&command.payload));
        out.push_str(&format!(
            "    pub async fn {name}(&self, payload: &{payload}) -> Result<CommandReply, Error> {{\n        \
             self.send({:?}, {}, payload).await\n    }}\n\n",
            command.name, command.version
        ));
    }
    out.push_str(&format!(
        "    async fn send(&self, command: &str, version: u16, payload: &impl Serialize) -> Result<CommandReply, Error> {{\n        \
         let payload = serde_json::to_vec(payload).map_err(|error| Error::Invalid(error.to_string()))?;\n        \
         self.0.submit({:?}, command, version, payload).await\n    }}\n}}\n",
        model.application
    ));
    out
}

fn identifier(scope: &mut Scope, name: &str) -> String {
    let plain = snake(name);
    let plain = scope.claim(if plain.is_empty() { "field" } else { &plain });
    match plain.as_str() {
        keyword if KEYWORDS.contains(&keyword) || MORE_KEYWORDS.contains(&keyword) => format!("r#{plain}"),
        _ => plain,
    }
}

fn structure(record: &Record) -> String {
    let mut out = "\n".to_owned();
    doc_comment(&mut out, "///", &record.about);
    out.push_str("#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]\n");
    out.push_str(&format!("pub struct {} {{\n", record.name));
    let mut fields = Scope::reserving(&RESERVED);
    for field in &record.fields {
        out.push_str(&member(field, &identifier(&mut fields, &field.name)));
    }
    out.push_str("}\n");
    out
}

fn member(field: &Field, name: &str) -> String {
    let mut out = String::new();
    doc_comment(&mut out, "    ///", &field.about);
    let left_out = if field.required {
        ""
    } else {
        ", skip_serializing_if = \"Option::is_none\""
    };
    out.push_str(&format!("    #[serde(rename = {:?}{left_out})]\n", field.name));
    let value = match (&field.value, field.required) {
        (Type::Nullable(_), _) | (_, true) => type_name(&field.value),
        (value, false) => format!("Option<{}>", type_name(value)),
    };
    out.push_str(&format!("    pub {name}: {value},\n"));
    out
}

fn type_name(value: &Type) -> String {
    match value {
        Type::Any => "serde_json::Value".to_owned(),
        Type::Boolean => "bool".to_owned(),
        Type::Integer => "i64".to_owned(),
        Type::Number => "f64".to_owned(),
        Type::Text | Type::Choice(_) => "String".to_owned(),
        Type::List(item) => format!("Vec<{}>", type_name(item)),
        Type::Map(item) => format!("std::collections::BTreeMap<String, {}>", type_name(item)),
        Type::Record(name) => name.clone(),
        Type::Nullable(value) => format!("Option<{}>", type_name(value)),
    }
}
