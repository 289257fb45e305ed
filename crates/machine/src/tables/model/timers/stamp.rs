//! The layout of a timer's payload or of a call's context (docs/adr/0051).
//!
//! The host adds a stamp as the first member of the stored document, if a migration converts the command's timers or calls.
//! A document without one predates all of those migrations. Applications never see it.

use std::borrow::Cow;

use bytes::Bytes;

use crate::tables::model::json::{self, quoted};
use crate::tables::model::remainders::equality::members;

const PREFIX: &[u8] = b"{\"/layouts\":";

/// The kind of document that carries a value to a later command.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Carrier {
    Timer,
    Call,
}

impl Carrier {
    pub(crate) const ALL: [Carrier; 2] = [Carrier::Timer, Carrier::Call];

    /// Returns the name under which a history lists the timers or calls of a command. It is not a valid table name.
    pub(crate) fn subject(self, command: &str) -> String {
        match self {
            Carrier::Timer => format!("timers/{command}"),
            Carrier::Call => format!("calls/{command}"),
        }
    }

    /// Returns the member of the document that has the value.
    pub(crate) fn member(self) -> &'static str {
        match self {
            Carrier::Timer => "payload",
            Carrier::Call => "context",
        }
    }
}

/// A layout is the name of the last migration that has converted the value, or an empty string.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Stamp {
    /// The layout of the document's own value.
    pub(crate) layout: String,
    /// The value in other layouts. These are computed in advance, because they depend on state that ends with a change.
    pub(crate) others: Vec<(String, Bytes)>,
}

impl Stamp {
    /// Separates a stored document from its stamp.
    pub(crate) fn split(document: &[u8]) -> (Stamp, Cow<'_, [u8]>) {
        let parsed = document.strip_prefix(PREFIX).and_then(|rest| {
            let (stamp, rest) = rest.split_at(json::length(rest));
            let layout = String::from_utf8(json::text(json::member(stamp, "own")?)?.into_owned()).ok()?;
            let others = members(json::member(stamp, "others")?)?.into_iter();
            let others = others.map(|(layout, value)| (layout.into(), Bytes::copy_from_slice(value)));
            let others = others.collect();
            Some((
                Stamp { layout, others },
                [b"{", rest.strip_prefix(b",")?].concat().into(),
            ))
        });
        parsed.unwrap_or_else(|| (Stamp::default(), document.into()))
    }

    /// Returns the stored form of a document, which must be an object with members.
    pub(crate) fn join(&self, document: &[u8]) -> Vec<u8> {
        if *self == Stamp::default() {
            return document.to_vec();
        }
        let others = self.others.iter();
        let others = others.map(|(layout, value)| [quoted(layout).as_bytes(), b":", value].concat());
        let own = format!("{{\"own\":{},\"others\":{{", quoted(&self.layout));
        let members = document.trim_ascii_start().get(1..).unwrap_or_default();
        [
            PREFIX,
            own.as_bytes(),
            &Vec::from_iter(others).join(&b','),
            b"}},",
            members,
        ]
        .concat()
    }
}

pub(crate) fn is_stamped(document: &[u8]) -> bool {
    document.starts_with(PREFIX)
}

/// Returns a JSON object in which the member `name` has another value.
pub(crate) fn with_member(object: &[u8], name: &str, value: &[u8]) -> Vec<u8> {
    let Some(rest) = json::find(object, &format!("/{name}")) else {
        let members = object.trim_ascii_start().get(1..).unwrap_or_default();
        return [format!("{{\"{name}\":").as_bytes(), value, b",", members].concat();
    };
    let start = object.len() - rest.len();
    [&object[..start], value, &rest[json::length(rest)..]].concat()
}
