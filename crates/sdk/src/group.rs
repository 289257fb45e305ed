use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use crate::{Context, Query, Refusal, Reply, json};

#[derive(Deserialize)]
struct Input<'a> {
    id: String,
    #[serde(borrow)]
    rows: Vec<InputRow<'a>>,
}

#[derive(Deserialize)]
struct InputRow<'a> {
    table: &'a str,
    key: String,
    #[serde(borrow)]
    document: &'a RawValue,
    expires_ms: Option<u64>,
}

impl InputRow<'_> {
    fn document<T: DeserializeOwned>(&self) -> Result<T, Refusal> {
        json::decode(self.document.get().as_bytes(), || {
            format!("row {} of table {}", self.key, self.table)
        })
    }
}

#[derive(Serialize)]
struct OutputRow<'a, T: ?Sized> {
    table: &'a str,
    key: &'a str,
    document: &'a T,
    #[serde(skip_serializing_if = "Option::is_none")]
    expires_ms: Option<&'a Option<u64>>,
}

/// The rows that one call of a step's function converts, and the rows that it returns for the other layout.
///
/// The host calls the functions of the step `NAME` as the queries `NAME/up` and `NAME/down`, which clients cannot run. See
/// `docs/reference/steps.md`.
pub struct Group<'c> {
    host: &'c mut dyn crate::Host,
    input: Input<'c>,
    output: Vec<u8>,
}

impl<'c> Group<'c> {
    /// Runs a step's function for a query.
    ///
    /// # Errors
    /// Refuses if `function` does. Before the switch, that blocks the change. Afterwards, it fails the command.
    pub fn convert(
        context: &'c mut Context<'_>,
        query: Query<'c>,
        function: fn(&mut Group<'_>) -> Result<(), Refusal>,
    ) -> Result<Reply, Refusal> {
        let input = json::decode(query.payload, || "the input of a step".to_owned())?;
        let mut group = Group {
            host: context.host(),
            input,
            output: vec![b'['],
        };
        function(&mut group)?;
        group.output.push(b']');
        Ok(Reply::bytes(group.output))
    }

    /// Returns the key, key prefix or field value that the group's rows have in common.
    #[must_use]
    pub fn id(&self) -> String {
        self.input.id.clone()
    }

    /// Returns the document of the row whose key is the group's id.
    ///
    /// # Errors
    /// Refuses if the document is not a `T`.
    pub fn row<T: DeserializeOwned>(&self, table: &str) -> Result<Option<T>, Refusal> {
        self.find(table, &self.input.id).map(InputRow::document).transpose()
    }

    /// Returns the keys and documents of the group's rows in a table, in key order.
    ///
    /// # Errors
    /// Refuses if a document is not a `T`.
    pub fn rows<T: DeserializeOwned>(&self, table: &str) -> Result<Vec<(String, T)>, Refusal> {
        let rows = self.input.rows.iter().filter(|row| row.table == table);
        rows.map(|row| Ok((row.key.clone(), row.document()?))).collect()
    }

    /// Returns the expiry time of one of the group's rows, in milliseconds since the Unix epoch.
    #[must_use]
    pub fn expires_at(&self, table: &str, key: &str) -> Option<u64> {
        self.find(table, key)?.expires_ms
    }

    /// Adds a row to the result. It expires with the group.
    ///
    /// # Errors
    /// Refuses if the document cannot be serialized as JSON.
    pub fn put<T: Serialize + ?Sized>(&mut self, table: &str, key: &str, document: &T) -> Result<(), Refusal> {
        self.add(&OutputRow {
            table,
            key,
            document,
            expires_ms: None,
        })
    }

    /// Adds a row with its own expiry time to the result. `None` makes it permanent.
    ///
    /// # Errors
    /// Refuses if the document cannot be serialized as JSON.
    pub fn put_until<T: Serialize + ?Sized>(
        &mut self,
        table: &str,
        key: &str,
        document: &T,
        at_ms: Option<u64>,
    ) -> Result<(), Refusal> {
        self.add(&OutputRow {
            table,
            key,
            document,
            expires_ms: Some(&at_ms),
        })
    }

    /// Reads a shared row, or the fields of another row that the step lists under `reads`.
    ///
    /// # Errors
    /// Refuses if the document is not a `T`.
    pub fn lookup<T: DeserializeOwned>(&mut self, table: &str, key: &str) -> Result<Option<T>, Refusal> {
        let mut document = Vec::new();
        let exists = self.host.get(table, key.as_bytes(), &mut document);
        exists
            .then(|| json::decode(&document, || format!("row {key} of table {table}")))
            .transpose()
    }

    /// Returns the generated key for the row `key` of an old table. Only `up` can call this.
    ///
    /// # Errors
    /// Refuses if the host does not run steps.
    pub fn new_key(&mut self, table: &str, key: &str) -> Result<String, Refusal> {
        self.translate(&format!("/new-key/{table}"), key)
    }

    /// Returns the old key of the row `key` of a new table, or `key` if it has none. Only `down` can call this.
    ///
    /// # Errors
    /// Refuses if the host does not run steps.
    pub fn old_key(&mut self, table: &str, key: &str) -> Result<String, Refusal> {
        self.translate(&format!("/old-key/{table}"), key)
    }

    fn translate(&mut self, table: &str, key: &str) -> Result<String, Refusal> {
        self.lookup(table, key)?
            .ok_or_else(|| Refusal::new("the host does not translate keys"))
    }

    fn find(&self, table: &str, key: &str) -> Option<&InputRow<'c>> {
        self.input.rows.iter().find(|row| row.table == table && row.key == key)
    }

    fn add<T: Serialize + ?Sized>(&mut self, row: &OutputRow<'_, T>) -> Result<(), Refusal> {
        let row = json::to_json(row)?;
        self.output.extend((self.output.len() > 1).then_some(b','));
        self.output.extend_from_slice(&row);
        Ok(())
    }
}
