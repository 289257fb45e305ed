//! Reads certificate, key and CA files. They may be DER, or PEM with arbitrary surrounding text.

use std::path::{Path, PathBuf};

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use x509_parser::prelude::{FromDer, X509Certificate, X509Version};

use crate::Certificate;
use crate::explain::VERSION_1;

/// The maximum size of a certificate or key file.
pub(crate) const FILE_BYTES_MAX: u64 = 1 << 20;

/// An error in the certificate, key or CA files.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// A file cannot be read.
    #[error("{} cannot be read: {why}", path.display())]
    File {
        /// The path of the file.
        path: PathBuf,
        /// The reason, usually from the operating system.
        why: String,
    },
    /// A file does not have the expected kind of content.
    #[error("{} contains no {what}: provide a file in PEM or DER format{hint}", path.display())]
    Holds {
        /// The path of the file.
        path: PathBuf,
        /// The expected kind of content.
        what: &'static str,
        /// A message suffix that describes what the file appears to contain. It may be empty.
        hint: &'static str,
    },
    /// The content cannot be parsed.
    #[error("{what} cannot be read: {why}")]
    Unreadable {
        /// The kind of content.
        what: &'static str,
        /// The parser's error message.
        why: String,
    },
    /// The certificate and key do not match, or are of a type that TLS does not support.
    #[error("certificate and key cannot be used: {0}")]
    Unusable(String),
    /// Only one of the certificate and the key was specified.
    #[error("a certificate requires its key: specify both --certificate and --certificate-key, or neither")]
    Half,
    /// No trusted certificate authority was specified.
    #[error("no trusted certificate authority is configured: pass its certificate with --ca")]
    NoAuthority,
}

/// Wraps an error from a TLS or certificate library.
pub(crate) fn unusable(error: impl std::fmt::Display) -> Error {
    Error::Unusable(error.to_string())
}

/// The paths of the TLS files.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Files {
    /// The certificates of the trusted certificate authorities.
    pub authorities: Option<PathBuf>,
    /// The local certificate, followed by any intermediate certificates.
    pub certificate: Option<PathBuf>,
    /// The private key of the local certificate.
    pub key: Option<PathBuf>,
}

/// The parsed contents of the TLS files.
#[derive(Debug)]
pub struct Material {
    /// The certificates of the trusted certificate authorities.
    pub authorities: Vec<CertificateDer<'static>>,
    /// The local certificate chain, starting with the local certificate.
    pub chain: Vec<CertificateDer<'static>>,
    /// The private key of the local certificate.
    pub key: Option<PrivateKeyDer<'static>>,
}

impl Files {
    /// Returns whether any path is set.
    #[must_use]
    pub fn are_named(&self) -> bool {
        self.authorities.is_some() || self.certificate.is_some() || self.key.is_some()
    }

    /// Reads the contents of the three files, which can be compared to detect changes.
    pub(crate) fn bytes(&self) -> Result<[Vec<u8>; 3], Error> {
        let all = [&self.authorities, &self.certificate, &self.key];
        let [authorities, certificate, key] = all.map(|path| path.as_deref().map_or(Ok(Vec::new()), read));
        Ok([authorities?, certificate?, key?])
    }

    /// Parses the contents that [`Files::bytes`] returned.
    pub(crate) fn open(&self, [authorities, certificate, key]: &[Vec<u8>; 3]) -> Result<Material, Error> {
        let trusted = self.authorities.as_deref().ok_or(Error::NoAuthority)?;
        let (chain, key) = match (&self.certificate, &self.key) {
            (Some(certificate_path), Some(key_path)) => {
                (chain(certificate_path, certificate)?, Some(private_key(key_path, key)?))
            }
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

/// Parses all certificates in a file's contents.
///
/// # Errors
/// Fails if there is no certificate, or if the PEM encoding is invalid.
pub(crate) fn certificates(path: &Path, bytes: &[u8]) -> Result<Vec<CertificateDer<'static>>, Error> {
    if bytes.first() == Some(&DER_FIRST_BYTE) {
        return Ok(vec![CertificateDer::from(bytes.to_vec())]);
    }
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(bytes).collect();
    let found = found.map_err(|error| Error::Unreadable {
        what: "a certificate",
        why: format!("{}: {error}", path.display()),
    })?;
    if found.is_empty() {
        Err(wrong_content(path, "certificate", bytes))
    } else {
        Ok(found)
    }
}

/// Parses a certificate that is presented in handshakes, followed by its intermediate certificates.
pub(crate) fn chain(path: &Path, bytes: &[u8]) -> Result<Vec<CertificateDer<'static>>, Error> {
    let chain = certificates(path, bytes)?;
    let own = chain.first().and_then(|der| X509Certificate::from_der(der).ok());
    if own.is_some_and(|(_, own)| own.version() == X509Version::V1) {
        return Err(Error::Unusable(format!("{}: {VERSION_1}", path.display())));
    }
    Ok(chain)
}

/// Parses CA certificates from PEM text, and returns them in DER.
///
/// # Errors
/// Fails if there is no certificate, or if one of them is not a CA certificate.
pub fn authorities_in(pem: &[u8]) -> Result<Vec<Vec<u8>>, Error> {
    let found = certificates(Path::new("the request"), pem)?;
    for certificate in &found {
        let about = Certificate::read(certificate)?;
        if !about.is_authority {
            return Err(Error::Unusable(format!(
                "the certificate of {} is not a CA certificate",
                about.name
            )));
        }
    }
    Ok(found.into_iter().map(|certificate| certificate.to_vec()).collect())
}

pub(crate) fn private_key(path: &Path, bytes: &[u8]) -> Result<PrivateKeyDer<'static>, Error> {
    let parsed = if bytes.first() == Some(&DER_FIRST_BYTE) {
        PrivateKeyDer::try_from(bytes.to_vec()).ok()
    } else {
        PrivateKeyDer::from_pem_slice(bytes).ok()
    };
    parsed.ok_or_else(|| wrong_content(path, "private key", bytes))
}

/// The first byte of every DER certificate and key, which is the SEQUENCE tag.
const DER_FIRST_BYTE: u8 = 0x30;

fn wrong_content(path: &Path, what: &'static str, bytes: &[u8]) -> Error {
    let has = |mark: &[u8]| bytes.windows(mark.len()).any(|part| part == mark);
    let hint = if has(b"ENCRYPTED") {
        "; this key is encrypted: save it without a password (openssl pkey), in a file that only the node can read"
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

/// Reads a small text file, such as a token.
///
/// # Errors
/// Fails if the file cannot be read or does not contain text.
pub fn read_text(path: &Path) -> Result<String, Error> {
    String::from_utf8(read(path)?).map_err(|_| Error::File {
        path: path.to_path_buf(),
        why: "it is not UTF-8 or UTF-16 text".to_owned(),
    })
}

/// Reads a whole file of at most [`FILE_BYTES_MAX`] bytes. Text is converted to UTF-8.
pub(crate) fn read(path: &Path) -> Result<Vec<u8>, Error> {
    let failed = |reason: String| Error::File {
        path: path.to_path_buf(),
        why: reason,
    };
    let about = std::fs::metadata(path).map_err(|error| failed(error.to_string()))?;
    if about.len() > FILE_BYTES_MAX {
        return Err(failed(format!(
            "its size of {} bytes exceeds the limit of {FILE_BYTES_MAX}",
            about.len()
        )));
    }
    let bytes = std::fs::read(path).map_err(|error| failed(error.to_string()))?;
    Ok(decode_text(&bytes).map_or(bytes, String::into_bytes))
}

/// Decodes UTF-8, or the UTF-16 that Windows PowerShell writes. Removes all byte order marks, including those between
/// concatenated files, because a mark would hide the PEM block after it.
fn decode_text(bytes: &[u8]) -> Option<String> {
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
    fn windows_encodings_preserve_all_certificates() {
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
