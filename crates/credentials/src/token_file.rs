//! A token that a client reads from a file.

use std::fmt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use environment::Environment;

use crate::Error;
use crate::watched::Watched;

/// The maximum size of a token file.
const BYTES_MAX: usize = 64 << 10;

/// A file that contains a token. It is read again for every new connection, so the token can be replaced while a client
/// runs. If the file becomes unreadable or invalid, the previous token stays in use.
#[derive(Clone)]
pub struct TokenFile(Arc<Watched<Arc<str>, 1>>);

impl TokenFile {
    /// Reads the token.
    ///
    /// # Errors
    /// Fails if the file cannot be read, or does not contain exactly one token.
    pub fn open(environment: &Environment, path: &Path) -> Result<TokenFile, Error> {
        let owned = path.to_path_buf();
        let watched = Watched::open(&environment.clock, "the token", [owned.clone()], move |[bytes]| {
            parse(bytes).map_err(|why| Error::File {
                path: owned.clone(),
                why: why.to_owned(),
            })
        })?;
        // A pipe can be read only once, and opening it again could block.
        let interval = if path.is_file() { Duration::ZERO } else { Duration::MAX };
        Ok(TokenFile(Arc::new(watched.with_interval(interval))))
    }

    /// Returns the current token.
    #[must_use]
    pub fn token(&self) -> Arc<str> {
        self.0.get()
    }
}

impl fmt::Debug for TokenFile {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("TokenFile")
    }
}

fn parse(bytes: &[u8]) -> Result<Arc<str>, &'static str> {
    let token = String::from_utf8_lossy(bytes);
    match token.trim() {
        _ if bytes.len() > BYTES_MAX => Err("it is too large for a token"),
        "" => Err("it is empty"),
        token if token.bytes().all(|byte| byte.is_ascii_graphic()) => Ok(token.into()),
        _ => Err("a token must be a single word of printable ASCII characters"),
    }
}
