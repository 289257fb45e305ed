//! The schema that a version declares for a table's rows.

use std::sync::{Arc, OnceLock};

use crate::log::codec::{Codec, Error, Reader};
use crate::tables::model::schema::Schema;

/// A JSON Schema. Copies of the catalog share its text, which is parsed on first use.
#[derive(Debug, Clone)]
pub struct RowSchema(Arc<(String, OnceLock<Schema>)>);

impl RowSchema {
    #[must_use]
    pub fn new(text: String) -> RowSchema {
        RowSchema(Arc::new((text, OnceLock::new())))
    }

    #[must_use]
    pub fn text(&self) -> &str {
        &self.0.0
    }

    /// Describes the first part of a document that the schema does not accept.
    #[must_use]
    pub fn violation(&self, document: &[u8]) -> Option<String> {
        self.parsed()
            .violation(document)
            .map(|it| format!("{} at {:?}", it.reason, it.pointer))
    }

    pub(crate) fn parsed(&self) -> &Schema {
        self.0.1.get_or_init(|| Schema::parse(self.text().as_bytes()))
    }
}

impl PartialEq for RowSchema {
    fn eq(&self, other: &RowSchema) -> bool {
        Arc::ptr_eq(&self.0, &other.0) || self.text() == other.text()
    }
}

impl Eq for RowSchema {}

impl Codec for RowSchema {
    fn encode(&self, out: &mut Vec<u8>) {
        self.0.0.encode(out);
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Error> {
        String::decode(reader).map(RowSchema::new)
    }
}
