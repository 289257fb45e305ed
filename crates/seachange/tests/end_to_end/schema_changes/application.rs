//! A native application that stores arbitrary documents. A row's path is `TABLE/KEY`, and the path of its expiry time
//! is `/until/TABLE/KEY`.

use sdk::{Application, Command, Context, Migration, Query, Refusal, Reply, Row};
use serde_json::{Map, Value, json};

/// Documents by path. In a write, null deletes the row.
pub type Rows = Map<String, Value>;

pub struct Documents {
    /// The path of the row whose field `count` this version increments, with `#` for the client's number.
    pub counter: &'static str,
    pub up: fn(&mut Value),
    pub down: fn(&mut Value),
}

impl Application for Documents {
    fn apply(&self, context: &mut Context<'_>, command: Command<'_>) -> Result<Reply, Refusal> {
        if command.name == "increment" {
            let path = self.counter.replace('#', &command.json::<usize>()?.to_string());
            let (table, key) = path.rsplit_once('/').unwrap();
            let mut table = context.table::<Value>(table);
            let mut row = table.get(key)?.ok_or_else(|| Refusal::new("the counter is missing"))?;
            row["count"] = json!(row["count"].as_u64().map(|count| count + 1));
            table.put(key, &row)?;
            return Reply::json(&row["count"]);
        }
        let mut writes: Vec<_> = command.json::<Rows>()?.into_iter().collect();
        // Writing a row removes its expiry time.
        writes.sort_by_key(|(path, _)| path.starts_with("/until/"));
        for (path, document) in writes {
            let (table, key) = path.rsplit_once('/').unwrap();
            // The host must preserve undeclared fields without the help of the SDK's tables.
            match document {
                Value::Null => context.host().delete(table, key.as_bytes()),
                document => context.host().put(table, key.as_bytes(), &sdk::to_json(&document)?),
            }
        }
        Ok(Reply::empty())
    }

    fn query(&self, context: &mut Context<'_>, query: Query<'_>) -> Result<Reply, Refusal> {
        if query.name == "find" {
            let (name, index, value): (String, String, Value) = query.json()?;
            let found = context.table::<Value>(&name).index(&index).equals(&value).rows()?;
            let entry = |row: Row<Value>| (format!("{name}/{}", row.key_text()), row.document);
            return Reply::json(&found.into_iter().map(entry).collect::<Rows>());
        }
        let name: String = query.json()?;
        let mut table = context.table::<Value>(&name);
        let found = table.scan().rows()?;
        let mut rows = Rows::new();
        for row in found {
            let path = format!("{name}/{}", row.key_text());
            if let Some(at_ms) = table.expires_at(&row.key) {
                rows.insert(format!("/until/{path}"), json!(at_ms));
            }
            rows.insert(path, row.document);
        }
        Reply::json(&rows)
    }

    fn migrate(&self, row: Migration<'_>) -> Result<Vec<u8>, Refusal> {
        let mut document: Value = row.json()?;
        match (row.from, row.to) {
            (1, 2) => (self.up)(&mut document),
            (2, 1) => (self.down)(&mut document),
            _ => return Err(row.unknown()),
        }
        sdk::to_json(&document)
    }
}
