//! Generates TypeScript clients: an interface for each record, and a class with a method for each command.

use super::model::{Command, Model, Record, Type};
use super::syntax::{Scope, camel, comment, pascal, quoted};

/// The code that every client shares: sessions, retries and errors.
const COMMON: &str = include_str!("../../../../templates/client/common.ts");
/// Members of the class, and methods that JavaScript calls implicitly: `await client` must not send a command named `then`.
const RESERVED: [&str; 16] = [
    "ask",
    "bases",
    "claim",
    "command",
    "constructor",
    "document",
    "milliseconds",
    "query",
    "row",
    "sequence",
    "session",
    "then",
    "toJSON",
    "toString",
    "used",
    "valueOf",
];

pub fn write(model: &Model) -> String {
    let class = pascal(&model.application);
    let mut out = format!(
        "// Client of the application {}, version {}, written by `seachange app client`.\n",
        model.application, model.version
    );
    comment(&mut out, "//", &model.about);
    out.push('\n');
    out.push_str(COMMON);
    model.records.iter().for_each(|record| out.push_str(&interface(record)));
    out.push_str(&format!("\nexport class {class}Client extends Connection {{\n"));
    let mut methods = Scope::reserving(&RESERVED);
    for command in &model.commands {
        out.push_str(&method(model, command, &methods.claim(&camel(&command.name))));
    }
    for query in &model.queries {
        out.push_str(&format!(
            "  {}(payload: unknown = null): Promise<unknown> {{\n    return this.query({}, {}, payload);\n  }}\n\n",
            methods.claim(&camel(query)),
            quoted(&model.application),
            quoted(query)
        ));
    }
    out.push_str(&format!(
        "  /** The document under a key; undefined where there is none. */\n  row(table: string, key: string): Promise<unknown> {{\n    \
         return this.document({}, table, key);\n  }}\n}}\n",
        quoted(&model.application)
    ));
    out
}

fn method(model: &Model, command: &Command, name: &str) -> String {
    format!(
        "  {name}(payload: {}): Promise<unknown> {{\n    return this.command({}, {}, {}, payload);\n  }}\n\n",
        type_name(&command.payload),
        quoted(&model.application),
        quoted(&command.name),
        command.version
    )
}

fn interface(record: &Record) -> String {
    let mut out = "\n".to_owned();
    comment(&mut out, "//", &record.about);
    out.push_str(&format!("export interface {} {{\n", record.name));
    for field in &record.fields {
        comment(&mut out, "  //", &field.about);
        let sign = if field.required { "" } else { "?" };
        out.push_str(&format!(
            "  {}{sign}: {};\n",
            quoted(&field.name),
            type_name(&field.value)
        ));
    }
    out.push_str("}\n");
    out
}

fn type_name(value: &Type) -> String {
    match value {
        Type::Any => "unknown".to_owned(),
        Type::Boolean => "boolean".to_owned(),
        Type::Integer | Type::Number => "number".to_owned(),
        Type::Text => "string".to_owned(),
        Type::Choice(texts) => texts.iter().map(|text| quoted(text)).collect::<Vec<_>>().join(" | "),
        Type::List(item) => format!("Array<{}>", type_name(item)),
        Type::Map(item) => format!("Record<string, {}>", type_name(item)),
        Type::Record(name) => name.clone(),
        Type::Nullable(value) => format!("{} | null", type_name(value)),
    }
}
