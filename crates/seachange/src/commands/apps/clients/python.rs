//! Generates Python clients: a `TypedDict` for each record, and a class with a method for each command.

use super::model::{Command, Field, Model, Record, Type};
use super::syntax::{Scope, comment, pascal, quoted, snake};

/// The code that every client shares: sessions, retries and errors.
const COMMON: &str = include_str!("../../../../templates/client/common.py");
/// Names that are reserved by Python or by the client class.
const RESERVED: [&str; 41] = [
    "and", "as", "assert", "async", "await", "break", "class", "continue", "def", "del", "elif", "else", "except",
    "false", "finally", "for", "from", "global", "if", "import", "in", "is", "lambda", "none", "nonlocal", "not", "or",
    "pass", "raise", "return", "row", "true", "try", "while", "with", "yield", "self", "bool", "float", "int", "str",
];

pub fn write(model: &Model) -> String {
    let class = pascal(&model.application);
    let mut out = format!(
        "# Client of the application {}, version {}, written by `seachange app client`.\n",
        model.application, model.version
    );
    // Python reads `coding: NAME` in the second line as the file's encoding, which can turn a comment into code.
    out.push_str("#\n");
    comment(&mut out, "#", &model.about);
    out.push('\n');
    out.push_str(COMMON);
    model
        .records
        .iter()
        .for_each(|record| out.push_str(&dictionary(record)));
    out.push_str(&format!("\n\nclass {class}Client(_Connection):\n"));
    let mut methods = Scope::reserving(&RESERVED);
    for command in &model.commands {
        out.push_str(&method(model, command, &methods.claim(&snake(&command.name))));
    }
    for query in &model.queries {
        out.push_str(&format!(
            "    def {}(self, payload: Any = None) -> Any:\n        return self._query({}, {}, payload)\n\n",
            methods.claim(&snake(query)),
            quoted(&model.application),
            quoted(query)
        ));
    }
    out.push_str(&format!(
        "    def row(self, table: str, key: str) -> Any:\n        \"\"\"The document under a key; None where there is none.\"\"\"\n        \
         return self._row({}, table, key)\n",
        quoted(&model.application)
    ));
    out
}

fn method(model: &Model, command: &Command, name: &str) -> String {
    format!(
        "    def {name}(self, payload: {}) -> Any:\n        return self._command({}, {}, {}, payload)\n\n",
        type_name(&command.payload),
        quoted(&model.application),
        quoted(&command.name),
        command.version
    )
}

/// Generates a record's class from two `TypedDict`s, because the keys of one are either all required or all optional.
fn dictionary(record: &Record) -> String {
    let part = |required: bool| {
        let fields = record.fields.iter().filter(|field| field.required == required);
        let fields = fields.map(|field: &Field| format!("{}: {}", quoted(&field.name), type_name(&field.value)));
        fields.collect::<Vec<_>>().join(", ")
    };
    let (name, mut out) = (&record.name, "\n\n".to_owned());
    out.push_str(&format!(
        "_{name}Needed = TypedDict(\"_{name}Needed\", {{{}}})\n",
        part(true)
    ));
    out.push_str(&format!(
        "_{name}Other = TypedDict(\"_{name}Other\", {{{}}}, total=False)\n",
        part(false)
    ));
    out.push_str(&format!("\n\nclass {name}(_{name}Needed, _{name}Other):\n"));
    comment(&mut out, "    #", &record.about);
    for field in record.fields.iter().filter(|field| !field.about.is_empty()) {
        comment(&mut out, "    #", &format!("{}: {}", quoted(&field.name), field.about));
    }
    out.push_str("    pass\n");
    out
}

fn type_name(value: &Type) -> String {
    match value {
        Type::Any => "Any".to_owned(),
        Type::Boolean => "bool".to_owned(),
        Type::Integer => "int".to_owned(),
        Type::Number => "float".to_owned(),
        Type::Text => "str".to_owned(),
        Type::Choice(texts) => format!(
            "Literal[{}]",
            texts.iter().map(|text| quoted(text)).collect::<Vec<_>>().join(", ")
        ),
        Type::List(item) => format!("List[{}]", type_name(item)),
        Type::Map(item) => format!("Dict[str, {}]", type_name(item)),
        Type::Record(name) => name.clone(),
        Type::Nullable(value) => format!("Optional[{}]", type_name(value)),
    }
}
