use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use credentials::{Files, Plaintext, SecureNetwork, TlsReloader, TokenFile};
use environment::Environment;

use crate::{Admin, Client, Error, Options};

/// A builder of clients that run on the current Tokio runtime, with optional TLS and credentials.
///
/// ```no_run
/// # async fn example() -> Result<(), client::Error> {
/// let client = client::Connector::new(["https://127.0.0.1:7070"])
///     .ca_file("ca.crt")
///     .token_file("payments.token")
///     .client()?;
/// client.submit("ledger", "transfer", 1, r#"{"from":"ada","to":"alan","amount":50}"#).await?;
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
#[non_exhaustive]
#[must_use]
pub struct Connector {
    /// The addresses are stored as they were given, and may be URLs.
    options: Options,
    files: Files,
    token: Option<Token>,
}

#[derive(Clone)]
enum Token {
    Fixed(String),
    File(PathBuf),
}

impl fmt::Debug for Token {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("Token")
    }
}

impl Connector {
    /// Starts with the addresses of one or more members, each as `HOST:PORT` or as a URL without a path.
    pub fn new<A: Into<String>>(addresses: impl IntoIterator<Item = A>) -> Self {
        Connector {
            options: Options::new(addresses),
            files: Files::default(),
            token: None,
        }
    }

    /// Enables TLS, and trusts the CA certificates in a file. The system's CAs are not used.
    pub fn ca_file(mut self, path: impl Into<PathBuf>) -> Self {
        self.files.authorities = Some(path.into());
        self
    }

    /// Authenticates with a client certificate. The files are reloaded when they change.
    pub fn certificate_files(mut self, certificate: impl Into<PathBuf>, key: impl Into<PathBuf>) -> Self {
        self.files.certificate = Some(certificate.into());
        self.files.key = Some(key.into());
        self
    }

    /// Authenticates with a token. Without TLS, the token is sent only to loopback addresses.
    pub fn token(mut self, token: impl Into<String>) -> Self {
        self.token = Some(Token::Fixed(token.into()));
        self
    }

    /// Like [`Connector::token`], but reads the token from a file for every new connection, so that it can be renewed.
    pub fn token_file(mut self, path: impl Into<PathBuf>) -> Self {
        self.token = Some(Token::File(path.into()));
        self
    }

    /// Sets [`Options::deadline`].
    pub fn deadline(mut self, deadline: Duration) -> Self {
        self.options.deadline = deadline;
        self
    }

    /// Sets [`Options::name`].
    pub fn named(mut self, name: impl Into<String>) -> Self {
        self.options.name = name.into();
        self
    }

    /// Creates a client for commands. It connects on first use.
    ///
    /// # Errors
    /// Returns [`Error::Invalid`] if an address, a file or the token is invalid, or if the scheme of a URL contradicts
    /// the TLS settings.
    ///
    /// # Panics
    /// Panics outside a Tokio runtime.
    pub fn client(&self) -> Result<Client, Error> {
        let options = self.options()?;
        Client::connect(self.environment()?, options)
    }

    /// Creates a client for queries, scans, streams and administration.
    ///
    /// # Errors
    /// See [`Connector::client`].
    pub fn admin(&self) -> Result<Admin, Error> {
        let options = self.options()?;
        Admin::new(self.environment()?, options)
    }

    fn options(&self) -> Result<Options, Error> {
        let has_tls = self.files.authorities.is_some();
        if self.files.are_named() && !has_tls {
            return Err(Error::Invalid(
                "a client certificate requires TLS: call ca_file too".into(),
            ));
        }
        let addresses = self.options.addresses.iter().map(|text| host_and_port(text, has_tls));
        Ok(Options {
            addresses: addresses.collect::<Result<_, _>>()?,
            ..self.options.clone()
        })
    }

    fn environment(&self) -> Result<Environment, Error> {
        let invalid = |error: credentials::Error| Error::Invalid(error.to_string());
        let environment = environment::real::environment();
        let open = || TlsReloader::open(&environment, self.files.clone());
        let tls = self.files.are_named().then(open).transpose().map_err(invalid)?;
        let token = match &self.token {
            None => None,
            Some(Token::File(path)) => {
                let file = TokenFile::open(&environment, path).map_err(invalid)?;
                return Ok(SecureNetwork::with_token_file(
                    environment,
                    tls,
                    Plaintext::Refused,
                    file,
                ));
            }
            Some(Token::Fixed(token)) => Some(token.trim()),
        };
        if token.is_some_and(|token| token.is_empty() || !token.bytes().all(|byte| byte.is_ascii_graphic())) {
            let reason = "invalid token: a token is a single word of printable ASCII characters";
            return Err(Error::Invalid(reason.into()));
        }
        Ok(SecureNetwork::around(
            environment,
            tls,
            Plaintext::Refused,
            token.map(Into::into),
        ))
    }
}

/// Converts a URL to `HOST:PORT`. [`Options::check`] validates the result.
fn host_and_port(text: &str, has_tls: bool) -> Result<String, Error> {
    if text.contains('@') {
        return Err(Error::Invalid(
            "an address must not contain credentials: pass a token instead".into(),
        ));
    }
    let text = text.trim();
    let Some((scheme, rest)) = text.split_once("://") else {
        return Ok(text.trim_end_matches('/').to_owned());
    };
    let invalid = |reason: &str| Err(Error::Invalid(format!("cannot connect to {text}: {reason}")));
    let default_port = match (scheme.to_ascii_lowercase().as_str(), has_tls) {
        ("http", false) => 80,
        ("https", true) => 443,
        ("http", true) => return invalid("a CA certificate enables TLS, so use https://"),
        ("https", false) => return invalid("TLS requires a CA certificate, so call ca_file"),
        _ => return invalid("use HOST:PORT or https://HOST:PORT"),
    };
    let host = rest.trim_end_matches('/');
    let has_port = host.contains(':') && !host.ends_with(']');
    Ok(if has_port {
        host.to_owned()
    } else {
        format!("{host}:{default_port}")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_become_addresses() {
        for (text, has_tls, expected) in [
            ("localhost:7070", true, Some("localhost:7070")),
            (" http://127.0.0.1:7070/ ", false, Some("127.0.0.1:7070")),
            ("HTTPS://localhost", true, Some("localhost:443")),
            ("http://[::1]", false, Some("[::1]:80")),
            ("https://[::1]:7070", true, Some("[::1]:7070")),
            ("https://localhost:7070", false, None),
            ("http://localhost:7070", true, None),
            ("ftp://localhost:7070", false, None),
            ("http://ada:secret@localhost:7070", false, None),
        ] {
            assert_eq!(host_and_port(text, has_tls).ok().as_deref(), expected, "{text}");
        }
    }

    #[tokio::test]
    async fn token_is_never_displayed() {
        let connector = Connector::new(["127.0.0.1:7070"]).token("top secret");
        let error = connector.admin().unwrap_err();
        assert!(matches!(error, Error::Invalid(_)));
        assert!(!format!("{connector:?} {error}").contains("secret"));
    }
}
