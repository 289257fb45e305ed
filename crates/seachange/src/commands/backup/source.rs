//! Opens the backup that `--from` names, and selects a cluster in it.

use std::path::{Path, PathBuf};
use std::time::Duration;

use environment::Environment;
use machine::ClusterId;
use node::backup::{Bucket, Error, Inventory};
use objects::{Access, Location, Retry};
use store::snapshot::SNAPSHOT_FILE;

use crate::cli::exit::CliError;
use crate::cli::{home, output};

/// Flags that give access to a continuous backup, and select a part of it.
#[derive(Debug, Clone, clap::Args)]
#[command(next_help_heading = "Continuous backups")]
pub struct BucketFlags {
    /// Id of the cluster to read; required if the backup holds several
    #[arg(long = "cluster", value_name = "ID")]
    pub cluster_id: Option<String>,
    /// Epoch to read; required if a recovered cluster has the target in several
    #[arg(long, value_name = "EPOCH")]
    pub epoch: Option<String>,
    #[command(flatten)]
    pub access: AccessFlags,
    /// Seconds for which to retry each request during an outage, at most 240; rejected credentials fail at once
    #[arg(long, value_name = "SECONDS", default_value_t = Retry::PERIOD_MAX.as_secs(), value_parser = clap::value_parser!(u64).range(..=Retry::PERIOD_MAX.as_secs()))]
    pub retry_seconds: u64,
}

/// Flags with the secrets of a continuous backup.
#[derive(Debug, Clone, clap::Args)]
pub struct AccessFlags {
    /// File with the credentials, as KEY=VALUE lines [default: the provider's environment variables]
    #[arg(long, env = "SEACHANGE_BACKUP_CREDENTIALS_FILE", value_name = "FILE", value_parser = home::path())]
    pub backup_credentials_file: Option<PathBuf>,
    /// Get the credentials from the cloud's metadata service or workload identity
    #[arg(long, env = "SEACHANGE_BACKUP_INSTANCE_CREDENTIALS", value_parser = clap::builder::BoolishValueParser::new())]
    pub backup_instance_credentials: bool,
    /// File of the age keys that decrypt the backup
    #[arg(long, env = "SEACHANGE_BACKUP_KEY_FILE", value_name = "FILE", value_parser = home::path())]
    pub backup_key_file: Option<PathBuf>,
}

/// Returns whether `from` is a directory that `seachange backup --to` wrote.
pub fn is_directory_backup(from: &Path) -> bool {
    from.join(SNAPSHOT_FILE).is_file()
}

/// Returns whether `from` is a URL, or a directory that contains a cluster's continuous backup.
pub fn is_continuous(from: &Path) -> bool {
    let is_cluster = |name: &str| name.len() == 16 && name.bytes().all(|byte| byte.is_ascii_hexdigit());
    let has_cluster = || {
        let mut entries = std::fs::read_dir(from).into_iter().flatten().flatten();
        entries.any(|entry| entry.file_name().to_str().is_some_and(is_cluster))
    };
    from.to_str().is_some_and(Location::is_url) || (!is_directory_backup(from) && has_cluster())
}

/// Converts an error of reading a backup for display.
pub fn explain(error: Error) -> CliError {
    let code = match &error {
        Error::Target(_) => "not_in_backup",
        Error::Replay(_) => "replay_stopped",
        Error::Object { .. } | Error::Conflict(_) | Error::Storage(_) | Error::Incomplete(_) => "unreadable",
    };
    let remedy = match &error {
        Error::Target(_) => "`seachange backup list` shows the times of the restorable entries.",
        Error::Object { error, .. } if error.is_loss() => {
            "Put the object back if the bucket has versions. `seachange backup verify` lists all damage."
        }
        _ => "",
    };
    CliError::failed(format!("cannot read the backup: {error}"), remedy).with_code(code)
}

/// Returns a policy that retries every operation for `period`, and prints the reason.
pub fn retry_for(period: Duration) -> Retry {
    Retry {
        requests: period,
        transfers: period,
        on_outage: |error| output::progress(format!("warning: {error}; retrying")),
    }
}

impl AccessFlags {
    /// Opens a URL or a directory, without sending a request.
    ///
    /// # Errors
    /// The URL, the credentials or the key file is invalid.
    pub fn open(&self, from: &Path, retry: Retry, environment: &Environment) -> Result<(Location, Bucket), CliError> {
        let invalid = |error: objects::Error| CliError::usage(format!("cannot open the backup: {error}"), "");
        let location = match from.to_str().filter(|text| Location::is_url(text)) {
            Some(url) => url.parse(),
            None => Location::directory(from),
        };
        let location = location.map_err(invalid)?;
        let access = Access {
            credentials_file: self.backup_credentials_file.clone(),
            instance_credentials: self.backup_instance_credentials,
            key_file: self.backup_key_file.clone(),
        };
        let store = objects::open_with(&location, &access, retry).map_err(invalid)?;
        Ok((location, Bucket::new(environment, store)))
    }
}

impl BucketFlags {
    pub fn retry(&self) -> Retry {
        retry_for(Duration::from_secs(self.retry_seconds))
    }

    /// Opens a continuous backup, and returns the epochs of each selected cluster. No list of epochs is empty.
    ///
    /// # Errors
    /// The backup cannot be listed, or contains no selected cluster.
    pub async fn open(&self, from: &Path, environment: &Environment) -> anyhow::Result<(Bucket, Vec<Vec<Inventory>>)> {
        let (location, bucket) = self.access.open(from, self.retry(), environment)?;
        let ids = bucket.clusters().await.map_err(explain)?;
        let is_selected = |id: &&ClusterId| {
            self.cluster_id
                .as_ref()
                .is_none_or(|it| it.eq_ignore_ascii_case(&id.name()))
        };
        let mut clusters = Vec::new();
        for id in ids.iter().filter(is_selected) {
            clusters.push(bucket.inventories(*id).await.map_err(explain)?);
        }
        clusters.retain(|epochs| !epochs.is_empty());
        if clusters.is_empty() {
            let (what, remedy) = match &self.cluster_id {
                Some(id) => (
                    format!("{location} holds no backup of cluster {id}"),
                    "List the clusters with `seachange backup list`.",
                ),
                None => (
                    format!("{location} holds no backup"),
                    "Specify the nodes' --backup-url, or a directory that `seachange backup` wrote.",
                ),
            };
            return Err(CliError::failed(what, remedy).with_code("not_in_backup").into());
        }
        Ok((bucket, clusters))
    }

    /// Like [`BucketFlags::open`], but requires the selection to be one cluster.
    ///
    /// # Errors
    /// The backup cannot be listed, or the selection is empty or ambiguous.
    pub async fn open_one(&self, from: &Path, environment: &Environment) -> anyhow::Result<(Bucket, Vec<Inventory>)> {
        let (bucket, clusters) = self.open(from, environment).await?;
        let clusters = match <[_; 1]>::try_from(clusters) {
            Ok([epochs]) => return Ok((bucket, epochs)),
            Err(clusters) => clusters,
        };
        let describe = |newest: &Inventory| {
            let (id, last) = (newest.history.cluster.name(), output::grouped(newest.last_entry().0));
            format!("{id} (up to entry {last}, at {})", output::date(newest.last_time().0))
        };
        let listed: Vec<String> = clusters
            .iter()
            .filter_map(|epochs| epochs.last())
            .map(describe)
            .collect();
        let what = format!("the backup holds {} clusters: {}", listed.len(), listed.join(", "));
        Err(CliError::failed(what, "Select one with --cluster ID.")
            .with_code("several_clusters")
            .into())
    }

    /// Returns whether an epoch is selected.
    pub fn selects(&self, inventory: &Inventory) -> bool {
        self.epoch
            .as_ref()
            .is_none_or(|name| inventory.history.epoch.has_name(name))
    }
}
