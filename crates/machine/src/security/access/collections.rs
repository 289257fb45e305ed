//! Permissions for commands of the built-in `documents` application, which depend on the payload.
//!
//! The grant `send documents COMMAND.COLLECTION` permits a command for one collection. Releases and levels without
//! [`Feature::CollectionGrants`] store such a grant, but it permits nothing there because no command name contains a
//! dot.
//!
//! Apply uses these rules, so they can change only with a new level.

use std::borrow::Cow;

use crate::apps::collections::{CHUNKS_TABLE, SHARED_TABLES};
use crate::manifest::{DOCUMENTS, is_name};
use crate::tables::model::json::{self, Items};
use crate::{Action, Caller, Catalog, Digest, Feature, Grant, Request, Right};

/// The number of hexadecimal digits in the unguessable part of an upload's name.
const UPLOAD_DIGITS: usize = 32;

/// A required permission. It is like [`Action`], except that `what` can be an owned string.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Permission<'a> {
    right: Right,
    of: Option<&'a str>,
    what: Option<Cow<'a, str>>,
}

impl Permission<'_> {
    /// Returns the permission as an [`Action`], which can be checked against roles.
    #[must_use]
    pub fn action(&self) -> Action<'_> {
        Action {
            of: self.of,
            what: self.what.as_deref(),
            ..Action::to(self.right)
        }
    }
}

impl<'a> From<Action<'a>> for Permission<'a> {
    fn from(Action { right, of, what, .. }: Action<'a>) -> Self {
        let what = what.map(Cow::Borrowed);
        Permission { right, of, what }
    }
}

impl Grant {
    /// Returns whether the grant limits a `documents` command to some collections.
    #[must_use]
    pub fn is_per_collection(&self) -> bool {
        self.right == Right::Send && self.of.text() == DOCUMENTS && self.what.text().contains('.')
    }
}

impl Request {
    /// Returns whether one permission check covers both commands, given the same caller.
    #[must_use]
    pub fn needs_same_permission(&self, other: &Request) -> bool {
        self.command == other.command && self.application == other.application && self.application != DOCUMENTS
    }
}

/// Returns the name for a file that is uploaded to `collection`. Other principals must not be able to guess `unique`.
#[must_use]
pub fn upload_name(collection: Option<&str>, unique: Digest) -> String {
    let digits = &unique.to_string()[..UPLOAD_DIGITS];
    collection.map_or_else(|| digits.to_owned(), |collection| format!("{collection}.{digits}"))
}

impl Catalog {
    /// Returns the permission that decides whether `caller` may send a command: the caller may send it if and only if
    /// it has that permission. If the command requires several, the result is the first one that the caller lacks.
    #[must_use]
    pub fn permission_to_send<'a>(
        &self,
        caller: Option<&Caller>,
        application: &'a str,
        command: &'a str,
        payload: &[u8],
    ) -> Permission<'a> {
        if !self.is_builtin_documents(application) {
            return Action::within(Right::Send, application, command).into();
        }
        let check = Check { catalog: self, caller };
        let result = match command {
            "write" => check.writes(payload),
            "piece" => check.check_chunk(payload),
            "clear" => check.command(command, unique_text(payload, "collection").as_deref()),
            _ if self.is_document_erasure(application, command) => {
                check.command("clear", unique_text(payload, "collection").as_deref())
            }
            _ => check.command(command, None),
        };
        let any_command = Action::with(Right::Send, DOCUMENTS);
        result.err().unwrap_or(any_command.into())
    }

    /// Returns the permission that `caller` lacks to send a `documents` command for one collection, if any.
    #[must_use]
    pub fn missing_for_collection(
        &self,
        caller: Option<&Caller>,
        command: &'static str,
        collection: &str,
    ) -> Option<Permission<'static>> {
        let collection = self.is_builtin_documents(DOCUMENTS).then_some(collection);
        Check { catalog: self, caller }.command(command, collection).err()
    }
}

/// Permission checks against one caller's roles. Each method returns the first missing permission as its error.
struct Check<'c> {
    catalog: &'c Catalog,
    caller: Option<&'c Caller>,
}

impl Check<'_> {
    fn require<'a>(&self, permission: Permission<'a>) -> Result<(), Permission<'a>> {
        let verdict = self.catalog.cluster.access.evaluate(self.caller, &permission.action());
        if verdict.is_allowed() { Ok(()) } else { Err(permission) }
    }

    /// Requires a grant for the command in general, or in `collection`.
    fn command<'a>(&self, command: &'a str, collection: Option<&str>) -> Result<(), Permission<'a>> {
        let Err(general) = self.require(Action::within(Right::Send, DOCUMENTS, command).into()) else {
            return Ok(());
        };
        let collection = collection.filter(|name| is_name(name) && !SHARED_TABLES.contains(name));
        match collection.filter(|_| self.catalog.has(Feature::CollectionGrants)) {
            Some(collection) => self.require(Permission {
                what: Some(format!("{command}.{collection}").into()),
                ..general
            }),
            None => Err(general),
        }
    }

    /// Requires the permissions that cover every possible `write` payload.
    fn any_write(&self) -> Result<(), Permission<'static>> {
        self.command("write", None)?;
        self.require(Action::within(Right::Read, DOCUMENTS, CHUNKS_TABLE).into())
    }

    /// Requires the permissions for each write in a `write` payload. The application also accepts arrays in place of
    /// objects. Such a payload, or any other that this function cannot parse, requires [`Check::any_write`].
    fn writes(&self, payload: &[u8]) -> Result<(), Permission<'static>> {
        let Err(missing) = self.any_write() else {
            return Ok(());
        };
        let Some(writes) = unique_member(payload, "writes").filter(|writes| writes.starts_with(b"[")) else {
            return Err(missing);
        };
        let mut permitted = None;
        for write in Items::of(writes).map(|item| json::value(item.value)) {
            let Some(collection) = unique_text(write, "collection") else {
                return Err(missing);
            };
            if permitted.as_ref() != Some(&collection) {
                self.command("write", Some(&collection))?;
            }
            for value in members(write, "value").filter(|value| *value != b"null") {
                self.reference(&collection, value)?;
            }
            permitted = Some(collection);
        }
        Ok(())
    }

    /// Requires the permission to reference a file from a document. A document that references a file can be used to
    /// read the file and to delete it.
    fn reference(&self, collection: &str, value: &[u8]) -> Result<(), Permission<'static>> {
        match unique_text(value, "upload") {
            Some(upload) if collection_of(&upload) == Some(collection) => Ok(()),
            Some(upload) if is_random(&upload) => self.command("write", None),
            Some(_) | None => self.any_write(),
        }
    }

    /// Requires the permission to upload a chunk of a file. A chunk can replace part of a stored file, so it counts as
    /// a write to the file's collection.
    fn check_chunk(&self, payload: &[u8]) -> Result<(), Permission<'static>> {
        let name = payload.split_first();
        let name = name.and_then(|(length, rest)| rest.get(..usize::from(*length)));
        let upload = name.and_then(|name| std::str::from_utf8(name).ok()).unwrap_or_default();
        self.command("piece", collection_of(upload))?;
        if is_random(upload) {
            return Ok(());
        }
        self.command("write", collection_of(upload))
    }
}

fn collection_of(upload: &str) -> Option<&str> {
    upload.split_once('.').map(|(collection, _)| collection)
}

/// Returns whether an upload's name has the random, unguessable form. Release 0.2.0 also named uploads
/// `SESSION-SEQUENCE`, which any principal can guess.
fn is_random(upload: &str) -> bool {
    upload.len() == UPLOAD_DIGITS && upload.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// Returns the value of every member with that name. Returns nothing if `object` is not an object.
fn members<'d>(object: &'d [u8], name: &'static str) -> impl Iterator<Item = &'d [u8]> {
    let object = Some(object.trim_ascii()).filter(|object| object.starts_with(b"{"));
    let named = object.into_iter().flat_map(Items::of);
    named
        .filter(move |member| member.is_named(name))
        .map(|member| json::value(member.value))
}

/// Returns the value of the member with that name. Returns `None` if the member is missing or duplicated, because
/// parsers disagree about which duplicate to use.
fn unique_member<'d>(object: &'d [u8], name: &'static str) -> Option<&'d [u8]> {
    let mut values = members(object, name);
    values.next().filter(|_| values.next().is_none())
}

fn unique_text(object: &[u8], name: &'static str) -> Option<String> {
    String::from_utf8(json::text(unique_member(object, name)?)?.into_owned()).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Holder, Level};

    const RANDOM: &str = "0123456789abcdef0123456789abcdef";
    const BOOKS: &[&str] = &[
        "send documents write.books",
        "send documents piece.books",
        "send documents clear.books",
    ];

    /// Returns the permission that a holder of `grants` lacks, or an empty string.
    fn missing(level: u16, grants: &[&str], command: &str, payload: &str) -> String {
        let mut catalog = Catalog::default();
        catalog.cluster.level = Level(level);
        let access = &mut catalog.cluster.access;
        let grants = grants.iter().map(|grant| grant.parse().unwrap());
        access.roles.insert("role".into(), grants.collect());
        access
            .assignments
            .insert(Holder::from("ada"), ["role".to_owned()].into());
        access.required = true;
        let caller = Caller::named("ada");
        let permission = catalog.permission_to_send(Some(&caller), DOCUMENTS, command, payload.as_bytes());
        if catalog.allows(Some(&caller), &permission.action()) {
            return String::new();
        }
        permission.action().to_string()
    }

    fn writes(collections: &[&str]) -> String {
        let write = |name| serde_json::json!({"collection": name, "how": "delete", "id": "a"});
        serde_json::json!({"writes": collections.iter().map(write).collect::<Vec<_>>()}).to_string()
    }

    #[test]
    fn every_written_collection_needs_a_grant() {
        let check = |grants: &[&str], collections: &[&str]| missing(3, grants, "write", &writes(collections));
        assert_eq!(check(BOOKS, &["books", "books"]), "");
        assert_eq!(check(BOOKS, &["books", "pay"]), "send documents write.pay");
        assert_eq!(check(&["send documents write"], &["books", "pay"]), "");
        assert_eq!(check(&["send documents write.p*"], &["pay", "people"]), "");
        for shared in SHARED_TABLES {
            assert_eq!(check(&["send documents write.*"], &[shared]), "send documents write");
        }
        let clear = |name| missing(3, BOOKS, "clear", &format!(r#"{{"collection":"{name}"}}"#));
        assert_eq!([clear("books"), clear("pay")], ["", "send documents clear.pay"]);
        assert_eq!(missing(2, BOOKS, "write", &writes(&["books"])), "send documents write");
    }

    #[test]
    fn unusual_json_cannot_hide_a_collection() {
        for payload in [
            r#"[[{"collection":"pay","how":"delete","id":"a"}]]"#,
            r#"{"writes":[["pay","a","delete"]]}"#,
            r#"{"writes":[],"writes":[{"collection":"pay"}]}"#,
            r#"{"writes":[{"collection":"books","collection":"pay"}]}"#,
            r#"{"writes":[{"collection":"books","\u0063ollection":"pay"}]}"#,
            r#"{"writes":[{"id":"\",\"collection\":\"books","collection":"pay"}]}"#,
            r#"{"writes":[{"document":{"collection":"books"},"collection":"pay"}]}"#,
            r#" { "writes" : [ {"collection":"books"} , {"collection":"p\u0061y"} ] }"#,
            r#"{"writes":[{"collection":"books","value":["text/plain",1,"7-1",1]}]}"#,
            r#"{"writes":[{"collection":"books","value":{"upload":"books.1","upload":"7-1"}}]}"#,
            r#"{"writes":[{"collection":"books","value":null,"v\u0061lue":{"upload":"7-1"}}]}"#,
            "",
        ] {
            assert_ne!(missing(3, BOOKS, "write", payload), "", "{payload}");
        }
    }

    #[test]
    fn foreign_file_references_need_more_rights() {
        let check = |grants: &[&str], upload: &str| {
            let payload = format!(r#"{{"writes":[{{"collection":"books","value":{{"upload":"{upload}"}}}}]}}"#);
            missing(3, grants, "write", &payload)
        };
        let writer = &["send documents write", "read documents books"];
        assert_eq!(check(BOOKS, &upload_name(Some("books"), Digest::of(b"file"))), "");
        assert_eq!(check(writer, &upload_name(None, Digest::of(b"file"))), "");
        for upload in ["7-1", "pay.1", RANDOM] {
            assert_eq!(check(BOOKS, upload), "send documents write");
            assert_eq!(check(&["send documents", "read documents"], upload), "");
        }
        for upload in ["7-1", "pay.1"] {
            assert_eq!(check(writer, upload), "read documents pieces");
        }
    }

    #[test]
    fn chunks_belong_to_their_collection() {
        let check = |grants: &[&str], upload: &str| {
            let length = char::from(u8::try_from(upload.len()).unwrap());
            missing(3, grants, "piece", &format!("{length}{upload}\0\0\0\0bytes"))
        };
        let uploader = &["send documents piece"];
        assert_eq!(check(BOOKS, "books.1"), "");
        assert_eq!(check(BOOKS, "pay.1"), "send documents piece.pay");
        assert_eq!(check(BOOKS, RANDOM), "send documents piece");
        assert_eq!(check(uploader, RANDOM), "");
        assert_eq!(check(uploader, "pay.1"), "send documents write.pay");
        assert_eq!(check(uploader, "7-1"), "send documents write");
    }
}
