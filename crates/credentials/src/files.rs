//! The files that certificates, keys and authorities lie in, as people and tools write them: PEM with whatever stands around it, or DER.

use std::path::{Path, PathBuf};

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use crate::Certificate;

/// Bytes of a file with certificates, or a key.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// Why there is no TLS with these files.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// A file cannot be read.
    #[error("{} cannot be read: {why}", path.display())]
    File {
        /// Which.
        path: PathBuf,
        /// What the system says.
        why: String,
    },
    /// It holds something else.
    #[error("{} holds no {what}: give a file in PEM or DER{hint}", path.display())]
    Holds {
        /// Which.
        path: PathBuf,
        /// What it is to hold.
        what: &'static str,
        /// What it seems to hold.
        hint: &'static str,
    },
    /// What it holds cannot be read.
    #[error("{what} cannot be read: {why}")]
    Unreadable {
        /// What.
        what: &'static str,
        /// Why.
        why: String,
    },
    /// Certificate and key do not belong together, or are of a kind that TLS does not take.
    #[error("certificate and key cannot be used: {0}")]
    Unusable(String),
    /// One was given without the other.
    #[error("a certificate and its key go together: give both (--certificate and --certificate-key), or neither")]
    Half,
    /// Nobody is trusted.
    #[error("no authority is named whose certificates are taken: give its certificate with --ca")]
    NoAuthority,
}

/// Where they lie.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Files {
    /// Certificates of the authorities whose certificates are taken.
    pub authorities: Option<PathBuf>,
    /// The own certificate, with those between it and an authority.
    pub certificate: Option<PathBuf>,
    /// Its key.
    pub key: Option<PathBuf>,
}

/// What they hold.
#[derive(Debug)]
pub struct Material {
    /// Those who are trusted.
    pub authorities: Vec<CertificateDer<'static>>,
    /// The own certificate first.
    pub chain: Vec<CertificateDer<'static>>,
    /// Its key.
    pub key: Option<PrivateKeyDer<'static>>,
}

impl Files {
    /// Whether any is named.
    #[must_use]
    pub fn are_named(&self) -> bool {
        self.authorities.is_some() || self.certificate.is_some() || self.key.is_some()
    }

    /// Their bytes, to see whether they have changed.
    pub(crate) fn bytes(&self) -> Result<[Vec<u8>; 3], Error> {
        let all = [&self.authorities, &self.certificate, &self.key];
        let [authorities, certificate, key] = all.map(|path| path.as_deref().map_or(Ok(Vec::new()), read));
        Ok([authorities?, certificate?, key?])
    }

    /// What they hold.
    pub(crate) fn open(&self, [authorities, certificate, key]: &[Vec<u8>; 3]) -> Result<Material, Error> {
        let trusted = self.authorities.as_deref().ok_or(Error::NoAuthority)?;
        let (chain, key) = match (&self.certificate, &self.key) {
            (Some(certificate_path), Some(key_path)) => (
                certificates(certificate_path, certificate)?,
                Some(private_key(key_path, key)?),
            ),
            (None, None) => (Vec::new(), None),
            (Some(_), None) | (None, Some(_)) => return Err(Error::Half),
        };
        Ok(Material {
            authorities: certificates(trusted, authorities)?,
            chain,
            key,
        })
    }
}

/// The certificates in a file.
///
/// # Errors
/// There is none.
pub(crate) fn certificates(path: &Path, bytes: &[u8]) -> Result<Vec<CertificateDer<'static>>, Error> {
    if bytes.first() == Some(&DER_FIRST_BYTE) {
        return Ok(vec![CertificateDer::from(bytes.to_vec())]);
    }
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(bytes).collect();
    let found = found.map_err(|error| Error::Unreadable {
        what: "a certificate",
        why: format!("{}: {error}", path.display()),
    })?;
    match found.is_empty() {
        true => Err(holds(path, "certificate", bytes)),
        false => Ok(found),
    }
}

/// The certificates of authorities in a text, in DER.
///
/// # Errors
/// There is none, or one is no authority's.
pub fn authorities_in(pem: &[u8]) -> Result<Vec<Vec<u8>>, Error> {
    let found = certificates(Path::new("what was sent"), pem)?;
    for certificate in &found {
        let about = Certificate::read(certificate)?;
        if !about.is_authority {
            return Err(Error::Unusable(format!(
                "the certificate of {} is no authority's",
                about.name
            )));
        }
    }
    Ok(found.into_iter().map(|certificate| certificate.to_vec()).collect())
}

pub(crate) fn private_key(path: &Path, bytes: &[u8]) -> Result<PrivateKeyDer<'static>, Error> {
    let parsed = match bytes.first() == Some(&DER_FIRST_BYTE) {
        true => PrivateKeyDer::try_from(bytes.to_vec()).ok(),
        false => PrivateKeyDer::from_pem_slice(bytes).ok(),
    };
    parsed.ok_or_else(|| holds(path, "private key", bytes))
}

/// How every certificate and key in DER begins: with a sequence.
const DER_FIRST_BYTE: u8 = 0x30;

fn holds(path: &Path, what: &'static str, bytes: &[u8]) -> Error {
    let has = |mark: &[u8]| bytes.windows(mark.len()).any(|part| part == mark);
    let hint = if has(b"ENCRYPTED") {
        "; this key has a password: write it without one (openssl pkey), readable for the node alone"
    } else if what == "certificate" && has(b"PRIVATE KEY") {
        "; this is a private key"
    } else if what == "private key" && has(b"BEGIN CERTIFICATE") {
        "; this is a certificate"
    } else {
        ""
    };
    let path = path.to_path_buf();
    Error::Holds { path, what, hint }
}

/// A small file of text, such as a token.
///
/// # Errors
/// It cannot be read, or is no text.
pub fn read_text(path: &Path) -> Result<String, Error> {
    String::from_utf8(read(path)?).map_err(|_| Error::File {
        path: path.to_path_buf(),
        why: "it is no text in UTF-8 or UTF-16".to_owned(),
    })
}

/// A small file whole; text comes as UTF-8.
pub(crate) fn read(path: &Path) -> Result<Vec<u8>, Error> {
    let failed = |why: String| Error::File {
        path: path.to_path_buf(),
        why,
    };
    let about = std::fs::metadata(path).map_err(|error| failed(error.to_string()))?;
    if about.len() > FILE_BYTES_MAX {
        return Err(failed(format!(
            "it has {} bytes, and {FILE_BYTES_MAX} are the most",
            about.len()
        )));
    }
    let bytes = std::fs::read(path).map_err(|error| failed(error.to_string()))?;
    Ok(text_of(&bytes).map_or(bytes, String::into_bytes))
}

/// Windows PowerShell writes UTF-16. A byte-order mark would hide the block of PEM behind it, also where files were joined.
fn text_of(bytes: &[u8]) -> Option<String> {
    let utf16 = |unit: fn([u8; 2]) -> u16| {
        let units = bytes.as_chunks().0.iter().copied().map(unit);
        char::decode_utf16(units).collect::<Result<String, _>>().ok()
    };
    let text = match bytes {
        [0xff, 0xfe, ..] => utf16(u16::from_le_bytes),
        [0xfe, 0xff, ..] => utf16(u16::from_be_bytes),
        _ => String::from_utf8(bytes.to_vec()).ok(),
    };
    Some(text?.replace('\u{feff}', ""))
}

#[cfg(test)]
mod tests {
    use crate::{Authority, Certificate};

    #[test]
    fn no_certificate_is_lost_in_files_that_windows_has_saved() {
        let saved = |name| format!("\u{feff}{}", Authority::make(name, 1, 1 << 40).unwrap().certificate);
        let joined = (saved("old") + &saved("new")).replace('\n', "\r\n");
        let utf16 = |bytes: fn(u16) -> [u8; 2]| joined.encode_utf16().flat_map(bytes).collect::<Vec<_>>();
        let file = tempfile::NamedTempFile::new().unwrap();
        for bytes in [utf16(u16::to_le_bytes), utf16(u16::to_be_bytes), joined.into_bytes()] {
            std::fs::write(&file, bytes).unwrap();
            assert_eq!(Certificate::all_in(file.path()).unwrap().len(), 2);
        }
    }
}
