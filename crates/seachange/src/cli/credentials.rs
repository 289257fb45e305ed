//! Authentication of client commands, with a token or a client certificate.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use credentials::{Files, Plaintext, SecureNetwork, TlsReloader, TokenFile};
use environment::Environment;
use server::config::tls_files;

use super::exit::CliError;
use crate::cli::home;

/// The environment variable that contains a token. It is used if no token file is given.
const TOKEN: &str = "SEACHANGE_TOKEN";

/// Flags of every client command.
#[derive(Debug, Clone, Default, clap::Args)]
#[command(next_help_heading = "Credentials")]
pub struct Credentials {
    /// CA certificate for verifying the nodes; enables TLS
    #[arg(long = "ca", env = "SEACHANGE_CA", global = true, value_name = "FILE", value_parser = home::path(), hide_short_help = true)]
    pub authorities: Option<PathBuf>,
    /// Client certificate to authenticate with
    #[arg(long, env = "SEACHANGE_CERTIFICATE", global = true, value_name = "FILE", value_parser = home::path(), hide_short_help = true)]
    pub certificate: Option<PathBuf>,
    /// Private key of the certificate [default: the certificate's path with the extension .key]
    #[arg(long = "certificate-key", env = "SEACHANGE_CERTIFICATE_KEY", global = true, value_name = "FILE", value_parser = home::path(), hide_short_help = true)]
    pub private_key: Option<PathBuf>,
    /// File that contains a token to authenticate with; alternatively, set SEACHANGE_TOKEN to the token
    #[arg(long, env = "SEACHANGE_TOKEN_FILE", global = true, value_name = "FILE", value_parser = home::path(), hide_short_help = true)]
    pub token_file: Option<PathBuf>,
    /// Whether to ignore `SEACHANGE_TOKEN`, because it is meant for another cluster or identity.
    #[arg(skip)]
    pub without_variable: bool,
}

impl Credentials {
    /// Returns an environment whose network authenticates with these credentials.
    ///
    /// # Errors
    /// A credential file is unreadable or invalid.
    pub fn apply_to(&self, environment: Environment) -> anyhow::Result<Environment> {
        let tls = self.load_tls(&environment)?;
        Ok(self.with_token(environment, tls, Plaintext::Refused)?)
    }

    /// Returns an environment whose network uses `tls` and the configured token. A token file is read again for every
    /// connection.
    ///
    /// # Errors
    /// The token is unreadable or malformed.
    pub fn with_token(
        &self,
        environment: Environment,
        tls: Option<Arc<TlsReloader>>,
        plaintext: Plaintext,
    ) -> Result<Environment, CliError> {
        if let Some(path) = &self.token_file {
            let file = open_token(&environment, path)?;
            return Ok(SecureNetwork::with_token_file(environment, tls, plaintext, file));
        }
        Ok(match (tls, self.token(&environment)?) {
            (None, None) => environment,
            (tls, token) => SecureNetwork::around(environment, tls, plaintext, token),
        })
    }

    /// Loads the TLS configuration, if any TLS files are given.
    ///
    /// # Errors
    /// A file is unreadable or invalid.
    pub fn load_tls(&self, environment: &Environment) -> Result<Option<Arc<TlsReloader>>, CliError> {
        let files = tls_files(&self.authorities, &self.certificate, &self.private_key);
        files.are_named().then(|| open(environment, files)).transpose()
    }

    /// Returns the token, if one is configured.
    ///
    /// # Errors
    /// The token is unreadable or malformed.
    pub fn token(&self, environment: &Environment) -> Result<Option<Arc<str>>, CliError> {
        let text = match &self.token_file {
            Some(path) => return Ok(Some(open_token(environment, path)?.token())),
            None if self.without_variable => String::new(),
            None => std::env::var(TOKEN).unwrap_or_default(),
        };
        let token = text.trim_start_matches('\u{feff}').trim();
        let is_header = token.bytes().all(|byte| byte.is_ascii_graphic());
        match (token.is_empty(), is_header) {
            (true, _) => Ok(None),
            (false, true) => Ok(Some(token.into())),
            (false, false) => Err(CliError::usage(
                "invalid token: a token must be a single word of printable ASCII characters",
                "Set SEACHANGE_TOKEN to the token alone.",
            )),
        }
    }
}

fn open(environment: &Environment, files: Files) -> Result<Arc<TlsReloader>, CliError> {
    TlsReloader::open(environment, files).map_err(|error| {
        CliError::usage(
            error.to_string(),
            "`seachange cert show FILE` shows the contents of a certificate file.",
        )
    })
}

fn open_token(environment: &Environment, path: &Path) -> Result<TokenFile, CliError> {
    TokenFile::open(environment, path).map_err(|error| {
        CliError::usage(
            format!("the token file {error}"),
            "Specify a file that contains only the token.",
        )
    })
}
