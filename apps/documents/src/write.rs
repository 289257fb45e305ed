//! Writing a single document.

use sdk::{Blob, Context, Refusal};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::value::RawValue;

use crate::merge::merged;
use crate::patch::patched;
use crate::rules::Rules;
use crate::schema::{self, Validator};
use crate::stored::{KEY_BYTES_MAX, Stored, keep};
use crate::{duplicate_keys, expiry, versions};

/// The total size of the documents that one call scans for duplicate keys. Scanning more than twice as much can exhaust
/// its fuel, which would make the largest documents impossible to replace. The document routes check documents of every
/// size before they send a command.
const SCANNED_BYTES_MAX: usize = 256 << 10;

/// A write operation on one document.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Write {
    /// The collection's name.
    collection: String,
    /// The document's id. If it is omitted, an id is generated.
    #[serde(default)]
    id: Option<String>,
    /// The kind of write.
    how: How,
    /// The document, or the patch.
    #[serde(default, deserialize_with = "present")]
    document: Option<Box<RawValue>>,
    /// The file, if the value is not JSON.
    #[serde(default)]
    value: Option<Blob>,
    /// A precondition: the document must have one of these ETags. `*` matches any existing document.
    #[serde(default)]
    if_match: Option<Vec<String>>,
    /// An explicit expiry time, in milliseconds since the Unix epoch.
    #[serde(default)]
    expires_at_ms: Option<u64>,
}

/// Deserializes an optional member whose value can be `null`.
pub fn present<'de, D: Deserializer<'de>, T: Deserialize<'de>>(deserializer: D) -> Result<Option<T>, D::Error> {
    T::deserialize(deserializer).map(Some)
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
enum How {
    /// Creates the document, which must not exist yet.
    Create,
    /// Creates the document, or replaces the existing one.
    Replace,
    /// Applies a merge patch.
    Merge,
    /// Applies a JSON Patch.
    Patch,
    /// Deletes the document.
    Delete,
}

/// The result of a write.
#[derive(Debug, Serialize)]
pub struct Written {
    id: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    version: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    etag: Option<String>,
    created: bool,
}

/// Applies writes in order. A collection's rules are parsed once for consecutive writes to it.
pub fn apply_all(context: &mut Context<'_>, mut writes: Vec<Write>) -> Result<Vec<Written>, Refusal> {
    let mut written = Vec::with_capacity(writes.len());
    let mut scanned_bytes = 0;
    for writes in writes.chunk_by_mut(|one, next| one.collection == next.collection) {
        let collection = writes[0].collection.clone();
        let rules = Rules::of(context, &collection)?;
        let is_indexed = context.config(&format!("/indexed/{collection}"))? == Some(true);
        if rules.is_dropped {
            return Err(Refusal::coded(
                "dropped",
                format!("collection {collection} was dropped"),
            ));
        }
        let has_documents = writes.iter().any(|write| write.document.is_some());
        let schema = rules.schema.as_ref().filter(|_| has_documents);
        let schema = schema.map(|schema| schema::parse(schema.get())).transpose()?;
        let mut validator = schema.as_ref().map(Validator::new);
        for write in writes {
            // Schema validation finds duplicate keys itself.
            let document = write.document.as_ref().filter(|_| is_indexed && rules.schema.is_none());
            let document = document.filter(|document| scanned_bytes + document.get().len() <= SCANNED_BYTES_MAX);
            scanned_bytes += document.map_or(0, |document| document.get().len());
            if document.is_some_and(|document| duplicate_keys::has_any(document.get())) {
                return Err(invalid(
                    "an object has a duplicate key, which a collection with an index does not accept: send each key once",
                ));
            }
            written.push(write.apply(context, &collection, &rules, validator.as_mut())?);
        }
    }
    Ok(written)
}

impl Write {
    fn apply(
        &mut self,
        context: &mut Context<'_>,
        collection: &str,
        rules: &Rules,
        validator: Option<&mut Validator<'_>>,
    ) -> Result<Written, Refusal> {
        let id = match self.id.take() {
            Some(id) if !id.is_empty() => id,
            Some(_) => return Err(invalid("its id is empty")),
            // Generated ids sort roughly by creation time.
            None => format!("{:011x}-{:010x}", context.time_ms(), context.random() & 0xff_ffff_ffff),
        };
        let before = Stored::get(context, collection, &id)?;
        self.check_state(collection, &id, before.as_ref())?;
        let created = before.is_none();
        if self.how == How::Delete {
            if let Some(before) = before {
                versions::archive(context, collection, &id, before, rules)?;
            }
            context.table::<Stored>(collection).delete(&id);
            return Ok(Written {
                id,
                version: None,
                etag: None,
                created: false,
            });
        }
        // NUL separates the id from the version in the history's keys.
        if created && (id.len() > KEY_BYTES_MAX || id.contains('\0')) {
            return Err(invalid(format!(
                "the id must have at most {KEY_BYTES_MAX} bytes and no NUL character"
            )));
        }
        let document = self.document(before.as_ref(), validator)?;
        let explicit = self.explicit_expiry(context, &id, rules, before.as_ref())?;
        let version = match before {
            Some(mut before) => {
                let version = before.version + 1;
                before.successor = Some(version);
                versions::archive(context, collection, &id, before, rules)?;
                version
            }
            None if rules.keep_versions() => versions::continue_numbering(context, collection, &id)?,
            None => 1,
        };
        let mut stored = Stored {
            version,
            etag: format!("{:016x}", context.random()),
            changed_ms: context.time_ms(),
            document,
            value: self.value.take(),
            explicit_expiry_ms: explicit,
            expire_after_ms: rules.expire_after_ms.filter(|_| explicit.is_none()),
            successor: None,
        };
        let until = explicit.or(expiry::by_rule(&stored, rules.expire_after_ms));
        if let Some(value) = &stored.value {
            keep(value, context, until)?;
        }
        stored.put(context, collection, id.as_bytes(), until)?;
        Ok(Written {
            id,
            version: Some(stored.version),
            etag: Some(stored.etag),
            created,
        })
    }

    /// Refuses the write if the document's current state violates its preconditions.
    fn check_state(&self, collection: &str, id: &str, before: Option<&Stored>) -> Result<(), Refusal> {
        let is_meant = self.if_match.as_ref().is_none_or(|states| {
            let is_it = |before: &Stored| states.iter().any(|state| *state == "*" || *state == before.etag);
            before.is_some_and(is_it)
        });
        if !is_meant {
            let why = format!(
                "document {id} of {collection} is not, or no longer, in the state that was named: read it again"
            );
            return Err(Refusal::coded("changed", why));
        }
        match (self.how, before) {
            (How::Create, Some(_)) => {
                let why = format!("there is a document {id} in {collection} already");
                Err(Refusal::coded("exists", why))
            }
            (How::Merge | How::Patch | How::Delete, None) => {
                let why = format!("there is no document {id} in {collection}");
                Err(Refusal::coded("unknown_document", why))
            }
            _ => Ok(()),
        }
    }

    /// Returns the expiry time that the client has set for the document, if any.
    fn explicit_expiry(
        &self,
        context: &mut Context<'_>,
        id: &str,
        rules: &Rules,
        before: Option<&Stored>,
    ) -> Result<Option<u64>, Refusal> {
        Ok(match (self.expires_at_ms, before) {
            (Some(at_ms), _) => Some(expiry::check_explicit(at_ms)?),
            // A patch changes only the fields that it names, so it preserves an explicit expiry time.
            (None, Some(before)) if matches!(self.how, How::Merge | How::Patch) => {
                let current = context.table::<Stored>(&self.collection).expires_at(id);
                current.filter(|at_ms| expiry::is_explicit(context, &self.collection, rules, before, *at_ms))
            }
            (None, _) => None,
        })
    }

    /// Returns the JSON text to store, after applying any patch and validating the result.
    fn document(&mut self, before: Option<&Stored>, validator: Option<&mut Validator<'_>>) -> Result<String, Refusal> {
        if self.value.is_some() {
            return Ok("null".to_owned());
        }
        let given = self
            .document
            .take()
            .ok_or_else(|| invalid("the write has no document"))?;
        let document = match (self.how, before) {
            (How::Merge | How::Patch, Some(before)) if before.value.is_some() => {
                return Err(invalid("it is no JSON, and cannot be patched"));
            }
            (How::Merge, Some(before)) => {
                let merged = merged(Some(&before.document), &given).map_err(|error| invalid(error.to_string()))?;
                merged.get().to_owned()
            }
            (How::Patch, Some(before)) => patched(&before.document, given.get())?,
            _ => given.get().to_owned(),
        };
        if let Some(validator) = validator {
            validator.validate(&document).map_err(invalid)?;
        }
        Ok(document)
    }
}

fn invalid(why: impl AsRef<str>) -> Refusal {
    Refusal::coded("invalid_document", why)
}
