use serde::{Deserialize, Serialize};

use crate::{Command, Context, Refusal, Reply};

/// The table that stores the chunks.
const TABLE: &str = "pieces";
/// The time after which chunks expire if no command has kept their blob.
const UNNAMED_MS: u64 = 3_600_000;
/// The maximum number of chunks in a blob.
const PIECES_MAX: u32 = 64;

/// A reference to a binary value of up to 16 MiB. The value is uploaded in chunks before the command that refers to it,
/// and is stored in chunks, so no command or row contains all of it. Documents and payloads contain only this
/// reference.
///
/// The manifest must declare a table `pieces`, and a command `piece` that the application passes to [`Blob::take`]. A
/// client uploads the bytes to `POST /v1/apps/{app}/blobs`, and includes the returned reference in its command. Store
/// each reference in only one document.
///
/// ```
/// # use sdk::{Blob, Command, Context, Refusal, Reply};
/// # use serde::{Deserialize, Serialize};
/// #[derive(Serialize, Deserialize)]
/// struct Picture { title: String, photo: Blob }
///
/// # fn apply(context: &mut Context<'_>, command: Command<'_>) -> Result<Reply, Refusal> {
/// match command.name {
///     "piece" => Blob::take(context, command),
///     "add" => {
///         let picture: Picture = command.json()?;
///         picture.photo.keep(context)?;
///         context.table("pictures").put(&picture.title, &picture)?;
///         Ok(Reply::empty())
///     }
///     _ => Err(command.unknown()),
/// }
/// # }
/// ```
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Blob {
    /// The media type, as declared by the uploader.
    pub media: String,
    /// The length in bytes.
    pub bytes: u64,
    /// The upload id, which is the prefix of the chunks' keys.
    upload: String,
    /// The number of chunks.
    pieces: u32,
}

impl Blob {
    /// Stores a chunk. This implements the `piece` command, which nodes send during an upload. The payload consists of
    /// the length of the upload id (one byte), the id, the chunk's index (four bytes, little-endian) and the chunk's
    /// data.
    ///
    /// # Errors
    /// Refuses if the payload is malformed.
    pub fn take(context: &mut Context<'_>, command: Command<'_>) -> Result<Reply, Refusal> {
        let parts = command.payload.split_first().and_then(|(length, rest)| {
            let (upload, rest) = rest.split_at_checked(usize::from(*length))?;
            let (place, piece) = rest.split_first_chunk::<4>()?;
            Some((std::str::from_utf8(upload).ok()?, u32::from_le_bytes(*place), piece))
        });
        let Some((upload, place, piece)) = parts else {
            return Err(Refusal::coded("malformed", "this is no piece of a value"));
        };
        let until = context.time_ms().saturating_add(UNNAMED_MS);
        let key = key(upload, place);
        let mut pieces = context.table::<()>(TABLE);
        // If a chunk is sent again after a document has referred to it, its longer lifetime must be preserved.
        if !pieces.contains(&key) || pieces.expires_at(&key).is_some_and(|kept| kept < until) {
            context.host().put(TABLE, key.as_bytes(), piece);
            context.table::<()>(TABLE).expire(key, until);
        }
        Ok(Reply::empty())
    }

    /// Retains the blob until it is deleted. Otherwise, the blob expires an hour after it was uploaded.
    ///
    /// # Errors
    /// Refuses if a chunk has not arrived or has expired.
    pub fn keep(&self, context: &mut Context<'_>) -> Result<(), Refusal> {
        self.each(context, |pieces, key| pieces.keep(key))
    }

    /// Retains the blob until log time reaches `at_ms`.
    ///
    /// # Errors
    /// See [`Blob::keep`].
    pub fn keep_until(&self, context: &mut Context<'_>, at_ms: u64) -> Result<(), Refusal> {
        self.each(context, |pieces, key| pieces.expire(key, at_ms))
    }

    fn each(
        &self,
        context: &mut Context<'_>,
        mut change: impl FnMut(&mut crate::Table<'_, ()>, &str),
    ) -> Result<(), Refusal> {
        let (mut bytes, mut piece) = (0, Vec::new());
        for place in self.places()? {
            let key = key(&self.upload, place);
            if !context.host().get(TABLE, key.as_bytes(), &mut piece) {
                return Err(incomplete());
            }
            bytes += piece.len() as u64;
            change(&mut context.table::<()>(TABLE), &key);
        }
        if bytes == self.bytes { Ok(()) } else { Err(incomplete()) }
    }

    /// Returns the indexes of the chunks. The count is validated because it comes from the client.
    fn places(&self) -> Result<std::ops::Range<u32>, Refusal> {
        match self.pieces {
            0..=PIECES_MAX => Ok(0..self.pieces),
            _ => Err(incomplete()),
        }
    }

    /// Returns the blob's contents.
    ///
    /// # Errors
    /// See [`Blob::keep`].
    pub fn read(&self, context: &mut Context<'_>) -> Result<Vec<u8>, Refusal> {
        let (mut whole, mut piece) = (Vec::new(), Vec::new());
        for place in 0..self.pieces {
            if !context
                .host()
                .get(TABLE, key(&self.upload, place).as_bytes(), &mut piece)
            {
                return Err(incomplete());
            }
            whole.extend_from_slice(&piece);
        }
        Ok(whole)
    }

    /// Deletes the blob. The application must update the document that refers to it.
    pub fn delete(&self, context: &mut Context<'_>) {
        let mut pieces = context.table::<()>(TABLE);
        for place in self.places().unwrap_or_default() {
            pieces.delete(key(&self.upload, place));
        }
    }
}

fn incomplete() -> Refusal {
    let why = "some of its pieces have not come, or were let go since: send it again";
    Refusal::coded("incomplete", why)
}

/// Returns the key of a chunk.
fn key(upload: &str, place: u32) -> String {
    format!("{upload}/{place:08x}")
}
