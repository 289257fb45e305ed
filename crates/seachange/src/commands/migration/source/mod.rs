//! Imports rows from a file or from etcd. The CLI reads the rows, and uploads them to a migration in batches.

mod dry_run;
mod etcd;
pub(crate) mod file;
mod flags;
mod prune;
mod selection;
mod stop;
mod target;
mod upload;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use bytes::Bytes;
use client::Admin;
use environment::Environment;

use self::etcd::EtcdImport;
use self::file::InputFile;
pub use self::flags::ImportFlags;
use self::prune::Pruner;
use self::selection::Selection;
use self::stop::StopSignal;
use self::target::Target;
use self::upload::Uploader;
use super::StartArguments;
use super::export::line::Line;
use super::remote::Remote;
use crate::cli::exit::CliError;
use crate::cli::output;
use crate::commands::data::dry_run::DryRun;
use crate::commands::data::payloads::ReadOptions;
use crate::commands::documents::api::print_warnings;

/// The prefix of an etcd address.
const ETCD: &str = "etcd://";

/// A source of rows other than a cluster.
pub(super) enum Source {
    File(String),
    Etcd { address: String, prefix: String },
}

/// The keys that a source has, by target table.
type Keys = BTreeMap<String, BTreeSet<Bytes>>;

impl Source {
    /// Parses `--from`. Returns `None` if it refers to a cluster.
    pub fn of(from: &[String]) -> Option<Source> {
        let [one] = from else {
            return None;
        };
        if let Some(rest) = one.strip_prefix(ETCD) {
            let (address, prefix) = rest.split_once('/').unwrap_or((rest, ""));
            let (address, prefix) = (address.to_owned(), prefix.to_owned());
            return Some(Source::Etcd { address, prefix });
        }
        // A URL, such as one copied from a browser, is a cluster address and not a path.
        let is_address = one.starts_with("http://") || one.starts_with("https://");
        let is_file = one == "-" || !is_address && one.contains('/') || Path::new(one).exists();
        is_file.then(|| Source::File(one.clone()))
    }
}

/// Uploads all rows of the source.
pub(super) async fn run(
    source: Source,
    arguments: &StartArguments,
    admin: &Admin,
    remote: &Remote,
) -> anyhow::Result<()> {
    flags::check_import(&source, arguments)?;
    // This environment has none of the cluster's credentials.
    let environment = &remote.etcd(&arguments.etcd)?;
    match source {
        Source::File(path) => import_file(&path, arguments, admin, environment).await,
        Source::Etcd { address, prefix } => {
            let fallback = remote.etcd_fallback(&arguments.etcd)?;
            let etcd = EtcdImport::connect(environment, fallback, &address, &prefix, arguments).await?;
            import_etcd(etcd, arguments, admin, environment).await
        }
    }
}

/// Reads the file twice: first to validate all of it, and then to upload it.
async fn import_file(
    path: &str,
    arguments: &StartArguments,
    admin: &Admin,
    environment: &Environment,
) -> anyhow::Result<()> {
    let mut file = InputFile::open(path, arguments.key.as_deref(), arguments.import.prune)?;
    let survey = file.survey(ReadOptions {
        hints: target::types(admin, arguments).await?,
        ..arguments.import.file.options()
    })?;

    let mut found = DryRun::new(&survey);
    let selection = Selection::of(&file, arguments, &mut found)?;
    survey.print(arguments.cluster.json);
    if arguments.kafka.dry_run {
        if !target::has_collections(arguments) {
            let target = Target::prepare(admin, arguments, selection.tables(), selection.rules(), environment).await?;
            dry_run::check(&target, &file, &selection, &mut found).await?;
        }
        return found.conclude(&arguments.cluster);
    }
    print_warnings(&found.warnings);
    let target = Target::prepare(admin, arguments, selection.tables(), selection.rules(), environment).await?;
    let pruner = Pruner::prepare(&target, selection.rules()).await?;
    let stop = StopSignal::listen()?;
    let mut uploader = Uploader::start(&target, environment, stop.clone()).await?;
    let upload = async {
        let (mut lines, mut keys) = (file.lines()?, Keys::new());
        while let Some((_, line)) = lines.next_line()? {
            let Line::Row { table, row } = line else {
                continue;
            };
            let Some((table, row)) = selection.route(table, row) else {
                continue;
            };
            if pruner.is_some() {
                keys.entry(table.clone()).or_default().insert(row.key.clone());
            }
            if uploader.push(&table, row).await? {
                stop.check()?;
            }
        }
        file.check_unchanged()?;
        if let Some(pruner) = &pruner {
            pruner.run(&keys, &mut uploader).await?;
        }
        anyhow::Ok(())
    };
    let result = upload.await;
    uploader.end(result).await
}

async fn import_etcd(
    mut etcd: EtcdImport<'_>,
    arguments: &StartArguments,
    admin: &Admin,
    environment: &Environment,
) -> anyhow::Result<()> {
    let Some(table) = arguments.tables.first() else {
        let remedy = "Specify the target table with --table.";
        return Err(CliError::usage("an import from etcd requires a table", remedy).into());
    };
    let no_rules = BTreeMap::new();
    let target = Target::prepare(
        admin,
        arguments,
        &BTreeSet::from([table.clone()]),
        &no_rules,
        environment,
    )
    .await?;
    let pruner = Pruner::prepare(&target, &no_rules).await?;
    let stop = StopSignal::listen()?;
    let mut uploader = Uploader::start(&target, environment, stop.clone()).await?;
    let upload = async {
        etcd.copy(&mut uploader, stop).await?;
        if let Some(pruner) = &pruner {
            pruner
                .run(&Keys::from([(table.clone(), etcd.keys())]), &mut uploader)
                .await?;
        }
        if arguments.follow {
            let sent = output::grouped(uploader.sent());
            output::progress(format!("{sent} rows imported; following changes until Ctrl-C"));
            etcd.follow(&mut uploader).await?;
        }
        etcd.report();
        anyhow::Ok(())
    };
    let result = upload.await;
    uploader.end(result).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn source_is_cluster_unless_path_or_etcd() {
        let of = |text: &str| Source::of(&[text.to_owned()]);
        assert!(of("127.0.0.1:7070").is_none() && of("http://127.0.0.1:7070/").is_none());
        assert!(matches!(of("./rows.ndjson"), Some(Source::File(_))));
        assert!(
            matches!(of("etcd://a:2379/x/y"), Some(Source::Etcd { address, prefix }) if (address.as_str(), prefix.as_str()) == ("a:2379", "x/y"))
        );
    }
}
