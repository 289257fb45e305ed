use crate::{Host, Refusal, json};

/// Translates keys in a timer's payload or a call's context. The same migration must change the keys of the table.
pub struct Keys<'h> {
    host: &'h mut dyn Host,
}

impl<'h> Keys<'h> {
    pub(super) fn new(host: &'h mut dyn Host) -> Keys<'h> {
        Keys { host }
    }

    /// Returns the generated key for the row `key` of an old table. Only `up` can call this.
    ///
    /// # Errors
    /// Refuses if the host does not run migrations.
    pub fn new_key(&mut self, table: &str, key: &str) -> Result<String, Refusal> {
        self.translate(&format!("/new-key/{table}"), key)
    }

    /// Returns the old key of the row `key` of a new table, or `key` if it has none. Only `down` can call this.
    ///
    /// # Errors
    /// Refuses if the host does not run migrations.
    pub fn old_key(&mut self, table: &str, key: &str) -> Result<String, Refusal> {
        self.translate(&format!("/old-key/{table}"), key)
    }

    fn translate(&mut self, source: &str, key: &str) -> Result<String, Refusal> {
        let mut translated = Vec::new();
        if !self.host.get(source, key.as_bytes(), &mut translated) {
            return Err(Refusal::new("the host does not translate keys"));
        }
        json::decode(&translated, || format!("the result of {source}"))
    }
}
