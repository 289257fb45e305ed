//! Turns TLS handshake errors into messages that explain the cause and the remedy. The messages are for the local log;
//! the remote side receives only the TLS alert.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use environment::Stream;
use rustls::{AlertDescription, CertificateError, Error};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The reason for rejecting an X.509 version 1 certificate, and the remedy.
pub(crate) const VERSION_1: &str = "it is an X.509 version 1 certificate, but version 3 is required: issue it again with an \
     extension, for example by giving `openssl x509 -req` an -extfile that contains \
     extendedKeyUsage=clientAuth (for a node: serverAuth,clientAuth and a subjectAltName)";

/// The role of the remote side of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Remote {
    /// The remote side opened the connection.
    Client,
    /// The local side opened the connection.
    Server,
}

impl Remote {
    fn name(self) -> &'static str {
        match self {
            Remote::Client => "the client",
            Remote::Server => "the server",
        }
    }
}

/// Replaces a TLS error with an explanation. Other errors are returned unchanged.
pub(crate) fn explained(other: Remote, error: io::Error) -> io::Error {
    let inner = error.get_ref().and_then(|inner| inner.downcast_ref::<Error>());
    match inner {
        Some(Error::InvalidMessage(_)) => {
            let why = format!("{} does not speak TLS", other.name());
            io::Error::new(io::ErrorKind::InvalidData, why)
        }
        Some(inner) => io::Error::new(io::ErrorKind::PermissionDenied, reason(other, inner)),
        None => error,
    }
}

fn reason(other: Remote, error: &Error) -> String {
    let who = other.name();
    match error {
        Error::InvalidCertificate(why) => {
            format!("{who}'s certificate was rejected: {}", describe_certificate_error(why))
        }
        Error::NoCertificatesPresented => {
            format!("{who} presented no certificate, but this port requires one")
        }
        Error::AlertReceived(alert) => format!("{who} rejected the connection: {}", describe_alert(*alert)),
        Error::PeerIncompatible(why) => {
            format!("{who} has no TLS version or cipher in common with this side ({why:?})")
        }
        other => other.to_string(),
    }
}

fn describe_certificate_error(reason: &CertificateError) -> String {
    match reason {
        CertificateError::Expired | CertificateError::ExpiredContext { .. } => {
            "it has expired: create a new one (seachange cert), or check this machine's clock".to_owned()
        }
        CertificateError::Revoked => "it has been revoked (seachange tls revoked)".to_owned(),
        CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
            "it is not valid yet: check the clocks of both machines".to_owned()
        }
        // A bad signature means that the issuer is a different CA with the same name as a trusted one.
        CertificateError::UnknownIssuer | CertificateError::BadSignature => {
            "it was not issued by a trusted certificate authority: pass that authority's certificate with --ca"
                .to_owned()
        }
        CertificateError::NotValidForNameContext { expected, presented } => {
            let presented: Vec<&str> = presented.iter().map(|name| name_in(name)).collect();
            format!(
                "it is valid for {}, but not for {}: include the host when you create the certificate (seachange \
                     cert create-node --host)",
                presented.join(", "),
                expected.to_str()
            )
        }
        CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } => {
            "it was issued for a different purpose: a node's certificate must allow both server and client \
                 authentication"
                .to_owned()
        }
        // rustls has no dedicated variant for this error.
        CertificateError::Other(reason) if reason.to_string().contains("CaUsedAsEndEntity") => {
            "it is self-signed or a CA certificate: use one that was issued by the cluster's certificate \
                 authority (seachange cert)"
                .to_owned()
        }
        CertificateError::Other(reason) if reason.to_string().contains("UnsupportedCertVersion") => {
            VERSION_1.to_owned()
        }
        other => other.to_string(),
    }
}

/// Extracts the name from rustls's formatting, such as `DnsName("a")`.
fn name_in(shown: &str) -> &str {
    let name = shown.split_once('(').map_or(shown, |(_, name)| name);
    name.trim_end_matches(')').trim_matches('"')
}

fn describe_alert(alert: AlertDescription) -> String {
    let text = match alert {
        // `DecryptError` means that the remote side trusts a different CA with the same name.
        AlertDescription::UnknownCA | AlertDescription::DecryptError => {
            "it does not trust the certificate authority that issued this side's certificate (--ca)"
        }
        AlertDescription::CertificateExpired => {
            "according to its clock, this side's certificate has expired or is not valid yet"
        }
        AlertDescription::BadCertificate | AlertDescription::CertificateUnknown => {
            "it does not accept this side's certificate; see its log for the reason"
        }
        AlertDescription::CertificateRevoked => {
            "this side's certificate has been revoked: ask an administrator for a certificate with a new key"
        }
        AlertDescription::CertificateRequired => {
            "it requires a client certificate (--certificate and --certificate-key)"
        }
        other => return format!("{other:?}"),
    };
    text.to_owned()
}

/// A client connection that explains TLS errors on reads. In TLS 1.3, the client completes its handshake before the
/// server verifies the client's certificate, so a rejection arrives with the first read (RFC 8446, section 2).
pub(crate) struct Explaining<S>(pub S);

impl<S: Stream> AsyncRead for Explaining<S> {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let read = Pin::new(&mut self.0).poll_read(context, into);
        read.map_err(|error| explained(Remote::Server, error))
    }
}

impl<S: Stream> AsyncWrite for Explaining<S> {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.0.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(context)
    }
}
