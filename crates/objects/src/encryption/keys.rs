//! The key file: age identities, and optionally the recipients that also receive each object.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use age::secrecy::ExposeSecret;
use age::{Identity, Recipient, pq, x25519};

use crate::Error;
use crate::reload::{Cached, read_text};

/// The number of recipients whose header still fits into `HEADER_BYTES_MAX`, including the first identity.
pub(super) const RECIPIENTS_MAX: usize = 32;

/// Returns the text of a new key file, in the format of `age-keygen -pq`.
pub fn generate_key() -> String {
    let identity = pq::Identity::generate();
    let secret = identity.to_string();
    format!("# public key: {}\n{}\n", identity.to_public(), secret.expose_secret())
}

pub(crate) struct KeyFile {
    path: PathBuf,
    keys: Cached<String, Arc<Keys>>,
}

impl KeyFile {
    pub fn open(path: &Path) -> Result<KeyFile, Error> {
        let file = KeyFile {
            path: path.to_owned(),
            keys: Cached::new(),
        };
        file.read()?;
        Ok(file)
    }

    /// Returns the keys that the file contains now. Blocks on the disk.
    pub(super) fn read(&self) -> Result<Arc<Keys>, Error> {
        self.keys.get(read_text(&self.path)?, |text| {
            Keys::parse(text)
                .map(Arc::new)
                .map_err(|problem| Error::InvalidKeyFile {
                    path: self.path.clone(),
                    problem,
                })
        })
    }
}

#[derive(Default)]
pub(super) struct Keys {
    identities: Vec<Box<dyn Identity + Send + Sync>>,
    recipients: Vec<Box<dyn Recipient + Send + Sync>>,
}

impl Keys {
    #[allow(deprecated)] // age prefers post-quantum keys, but `age-keygen` writes X25519 keys by default.
    fn parse(text: &str) -> Result<Keys, String> {
        let mut keys = Keys::default();
        for (number, line) in (1..).zip(text.lines().map(str::trim)) {
            if line.is_empty() || line.starts_with('#') {
                continue;
            }
            if let Ok(identity) = line.parse::<pq::Identity>() {
                keys.add_identity(identity.to_public(), identity);
            } else if let Ok(recipient) = line.parse::<pq::Recipient>() {
                keys.recipients.push(Box::new(recipient));
            } else if let Ok(identity) = line.parse::<x25519::Identity>() {
                keys.add_identity(identity.to_public(), identity);
            } else if let Ok(recipient) = line.parse::<x25519::Recipient>() {
                keys.recipients.push(Box::new(recipient));
            } else {
                return Err(format!(
                    "line {number} is neither an age identity (AGE-SECRET-KEY-...) nor a recipient (age1...). \
                     Create a key with `age-keygen`"
                ));
            }
        }
        if keys.identities.is_empty() {
            return Err("it contains no identity. Create one with `age-keygen`".to_owned());
        }
        if keys.recipients.len() > RECIPIENTS_MAX {
            return Err(format!("it lists more than {} recipients", RECIPIENTS_MAX - 1));
        }
        if age::Encryptor::with_recipients(keys.recipients()).is_err() {
            return Err("the first identity and the recipients must be all post-quantum or all X25519".to_owned());
        }
        Ok(keys)
    }

    fn add_identity(
        &mut self,
        recipient: impl Recipient + Send + Sync + 'static,
        identity: impl Identity + Send + Sync + 'static,
    ) {
        if self.identities.is_empty() {
            self.recipients.insert(0, Box::new(recipient));
        }
        self.identities.push(Box::new(identity));
    }

    pub fn identities(&self) -> impl Iterator<Item = &dyn Identity> {
        self.identities.iter().map(|identity| &**identity as &dyn Identity)
    }

    pub fn recipients(&self) -> impl Iterator<Item = &dyn Recipient> {
        self.recipients.iter().map(|recipient| &**recipient as &dyn Recipient)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_key_is_not_echoed() {
        let key = generate_key();
        let secret = key.lines().last().unwrap();
        let problem = Keys::parse(&format!("# comment\n{secret}X")).err().unwrap();
        assert!(problem.contains("line 2") && !problem.contains(&secret[20..]));
    }

    #[test]
    #[allow(deprecated)]
    fn key_types_mix_only_for_decryption() {
        let classic = x25519::Identity::generate();
        let secret = classic.to_string();
        assert!(Keys::parse(secret.expose_secret()).is_ok());
        assert!(Keys::parse(&(generate_key() + secret.expose_secret())).is_ok());
        assert!(Keys::parse(&format!("{}{}", generate_key(), classic.to_public())).is_err());
    }

    #[test]
    fn identity_is_required() {
        assert!(Keys::parse("# comment\n").is_err());
        assert!(Keys::parse(&pq::Identity::generate().to_public().to_string()).is_err());
    }

    #[test]
    fn largest_header_remains_readable() {
        let recipient = format!("{}\n", pq::Identity::generate().to_public());
        let text = generate_key() + &recipient.repeat(RECIPIENTS_MAX - 1);
        let keys = Keys::parse(&text).unwrap();
        let mut header = Vec::new();
        let encryptor = age::Encryptor::with_recipients(keys.recipients()).unwrap();
        encryptor.wrap_output(&mut header).unwrap();
        assert!(header.len() < super::super::HEADER_BYTES_MAX);
        assert!(Keys::parse(&(text + &recipient)).is_err());
    }
}
