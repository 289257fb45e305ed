//! Small records beside an epoch's objects. Unlike those, they are overwritten, so a lost or stale note must be harmless.

use environment::objects::ObjectError;
use machine::log::codec::Codec;
use machine::{Index, TimeMs};
use store::format::BACKUP_NOTE;

use super::error::conclusive;
use super::objects::{seal, unseal};
use super::{Bucket, Error, History};

const DIRECTORY: &str = "notes";

#[derive(Debug, Clone, Copy)]
pub(super) enum Note {
    /// The [`Scrub`](super::scrub::Scrub).
    Scrub,
    /// An index, and a time at which it was still the last entry.
    Idle,
    /// The time at which a node found that the backup had vanished.
    Vanished,
    /// The last entry of this epoch that a later epoch contains, or whose loss an operator has accepted.
    Released,
}

impl Note {
    pub fn key(self, history: History) -> String {
        let name = match self {
            Note::Scrub => "scrub",
            Note::Idle => "idle",
            Note::Vanished => "vanished",
            Note::Released => "released",
        };
        format!("{}/{name}", history.directory(DIRECTORY))
    }
}

pub(crate) fn encode(value: &impl Codec) -> Vec<u8> {
    seal(&BACKUP_NOTE, value)
}

pub(crate) fn decode<T: Codec>(bytes: &[u8]) -> Option<T> {
    unseal(&BACKUP_NOTE, "", bytes).ok()
}

impl Bucket {
    /// Returns `None` if the note is missing or unreadable.
    pub(crate) async fn note<T: Codec>(&self, key: &str) -> Result<Option<T>, Error> {
        Ok(conclusive(self.get(key).await)?.ok().and_then(|bytes| decode(&bytes)))
    }

    /// Returns a warning if the note that proves an epoch's last entry exists, but is unreadable.
    ///
    /// # Errors
    /// The backup cannot be reached.
    pub async fn damaged_end_note(&self, history: History) -> Result<Option<String>, Error> {
        let key = Note::Idle.key(history);
        let is_damaged = match conclusive(self.get(&key).await)? {
            Ok(bytes) => decode::<(Index, TimeMs)>(&bytes).is_none(),
            Err(Error::Object { error, .. }) => !matches!(error, ObjectError::NotFound),
            Err(_) => true,
        };
        Ok(is_damaged.then(|| format!("{key} is damaged, so the loss of the newest log pages cannot be ruled out")))
    }

    pub(crate) async fn put_note(&self, key: &str, value: &(impl Codec + Sync)) -> Result<(), Error> {
        self.put(key, encode(value)).await
    }

    pub(super) async fn delete_notes(&self, history: History) -> Result<(), Error> {
        for note in [Note::Scrub, Note::Idle, Note::Vanished, Note::Released] {
            self.delete(&note.key(history)).await?;
        }
        Ok(())
    }
}
