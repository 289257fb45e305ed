//! The buckets of tiered storage that `restore` and `backup verify` use.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use environment::objects::ObjectStore;
use node::tiering::Transfer;
use objects::{Access, Location, Retry};

use crate::cli::exit::CliError;
use crate::cli::home;
use crate::commands::backup::source::is_directory_backup;

/// Flags that give access to the offloaded segments of the old and the new cluster.
#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Tiered storage")]
pub struct TieringFlags {
    /// Bucket of the new cluster, to which offloaded segments are copied; required if there are any
    #[arg(long, env = "SEACHANGE_TIERING_URL", value_name = "URL")]
    pub tiering_url: Option<String>,
    #[command(flatten)]
    pub access: TieringAccess,
    /// Bucket of the old cluster, which is only read [default: --tiering-url]
    #[arg(long, value_name = "URL", requires = "tiering_url")]
    pub source_tiering_url: Option<String>,
    /// File with the credentials for --source-tiering-url [default: --tiering-credentials-file]
    #[arg(long, value_name = "FILE", value_parser = home::path(), requires = "source_tiering_url")]
    pub source_tiering_credentials_file: Option<PathBuf>,
}

impl TieringFlags {
    /// Returns the old cluster's bucket if it is a directory that does not exist, such as a share that is not mounted.
    pub(super) fn absent_source(&self) -> Option<Location> {
        let source: Location = self.source_tiering_url.as_ref()?.parse().ok()?;
        (!source.path()?.exists()).then_some(source)
    }

    /// Opens the buckets for a restore from `from`. Returns `None` if no target is configured.
    pub(super) fn open(&self, from: &Path, retry: Retry, is_dry_run: bool) -> Result<Option<Transfer>, CliError> {
        let Some(url) = &self.tiering_url else {
            return Ok(None);
        };
        let source = self.source_tiering_url.as_ref().unwrap_or(url).parse();
        let directory = is_directory_backup(from).then(|| self.access.open(Location::directory(from), None, retry));
        Ok(Some(Transfer {
            directory: directory.transpose()?,
            source: self
                .access
                .open(source, self.source_tiering_credentials_file.as_ref(), retry)?,
            target: self.access.open(url.parse(), None, retry)?,
            is_dry_run,
        }))
    }
}

/// Flags with the secrets of tiered storage.
#[derive(Debug, clap::Args)]
pub struct TieringAccess {
    /// File with the credentials, as KEY=VALUE lines [default: the provider's environment variables]
    #[arg(long, env = "SEACHANGE_TIERING_CREDENTIALS_FILE", value_name = "FILE", value_parser = home::path())]
    pub tiering_credentials_file: Option<PathBuf>,
    /// Get the credentials from the cloud's metadata service or workload identity
    #[arg(long, env = "SEACHANGE_TIERING_INSTANCE_CREDENTIALS", value_parser = clap::builder::BoolishValueParser::new())]
    pub tiering_instance_credentials: bool,
    /// File of age keys; all decrypt offloaded segments, and the first encrypts a restore's copies
    #[arg(long, env = "SEACHANGE_TIERING_KEY_FILE", value_name = "FILE", value_parser = home::path())]
    pub tiering_key_file: Option<PathBuf>,
}

impl TieringAccess {
    pub(super) fn open(
        &self,
        location: Result<Location, objects::Error>,
        credentials_file: Option<&PathBuf>,
        retry: Retry,
    ) -> Result<Arc<dyn ObjectStore>, CliError> {
        let access = Access {
            credentials_file: credentials_file.or(self.tiering_credentials_file.as_ref()).cloned(),
            instance_credentials: self.tiering_instance_credentials,
            key_file: self.tiering_key_file.clone(),
        };
        let opened = location.and_then(|location| objects::open_with(&location, &access, retry));
        opened.map_err(|error| CliError::usage(format!("cannot open the bucket of tiered storage: {error}"), ""))
    }
}
