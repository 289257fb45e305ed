//! Determines the payload version of a timer when it is scheduled.
//!
//! The version cannot be determined when the timer runs, because another version of the application may be active by
//! then.

use std::borrow::Cow;

use bytes::Bytes;

use crate::tables::model::json;
use crate::tables::model::timers::Timer;
use crate::{Catalog, Feature, Manifest};

/// Prefix of the keys in the configuration table that hold each command's highest payload version. The SDK reads these
/// keys. At a level without [`Feature::TimerVersions`], such a read finds no row, whereas a read from a separate,
/// unknown table would fail the command.
pub const TIMER_VERSION_PREFIX: &str = "/timers/version/";

/// Returns the highest payload version, as text, of the command that a configuration key names.
pub(crate) fn highest_version(catalog: &Catalog, manifest: &Manifest, key: &[u8]) -> Option<Bytes> {
    let command = std::str::from_utf8(key.strip_prefix(TIMER_VERSION_PREFIX.as_bytes())?).ok()?;
    let version = manifest.command(command)?.versions.iter().max()?;
    catalog.has(Feature::TimerVersions).then(|| version.to_string().into())
}

/// Adds the payload version to a timer that has none, if the manifest lists exactly one for its command.
///
/// Version 1 is the default and is not added. The result is byte for byte what the current SDK writes.
pub(crate) fn with_version<'d>(catalog: &Catalog, manifest: &Manifest, document: &'d [u8]) -> Cow<'d, [u8]> {
    let command = Timer::read(document).and_then(|timer| manifest.command(timer.command));
    match command.map(|command| command.versions.as_slice()) {
        Some(&[version])
            if version > 1 && catalog.has(Feature::TimerVersions) && json::find(document, "/version").is_none() =>
        {
            Cow::Owned(prepend_member(&format!("\"version\":{version}"), document))
        }
        Some(_) | None => Cow::Borrowed(document),
    }
}

/// Inserts a member at the start of a document that [`Timer::read`] accepts, which is always a non-empty object.
pub(crate) fn prepend_member(member: &str, document: &[u8]) -> Vec<u8> {
    let members = document.trim_ascii_start().get(1..).unwrap_or_default();
    [b"{", member.as_bytes(), b",", members].concat()
}

/// Returns the command and the payload version that a document of [`TIMERS`](crate::TIMERS) will run.
#[must_use]
pub fn timer_command(document: &[u8]) -> Option<(&str, u16)> {
    Timer::read(document).map(|timer| (timer.command, timer.version))
}
