//! The flags of imports from a file or from etcd.

use std::path::PathBuf;

use super::super::StartArguments;
use super::Source;
use crate::cli::exit::CliError;
use crate::cli::home;
use crate::commands::data::payloads::FileFlags;

/// Flags of `migrate start` that apply only to a file or etcd.
#[derive(Debug, clap::Args)]
pub struct ImportFlags {
    /// After the whole file or etcd prefix has been read, delete the rows of the imported tables that it lacks
    #[arg(long, conflicts_with = "as_command")]
    pub prune: bool,
    #[command(flatten)]
    pub file: FileFlags,
    /// Name of the etcd user; alternatively, set SEACHANGE_ETCD_USER
    #[arg(long, value_name = "NAME", hide_short_help = true)]
    pub etcd_user: Option<String>,
    /// File that contains the etcd user's password; alternatively, set SEACHANGE_ETCD_PASSWORD to the password
    #[arg(long, value_name = "FILE", value_parser = home::path(), hide_short_help = true)]
    pub etcd_password_file: Option<PathBuf>,
    /// Send the password without TLS even if etcd is on another machine
    #[arg(long, hide_short_help = true)]
    pub etcd_allow_plaintext: bool,
    /// Import keys that have a lease as rows that never expire
    #[arg(long, hide_short_help = true)]
    pub etcd_ignore_leases: bool,
    /// Skip and list the keys that cannot become rows, instead of failing at the first one
    #[arg(long, hide_short_help = true)]
    pub etcd_skip_invalid: bool,
}

impl ImportFlags {
    /// Rejects flags that do not apply to the kind of source. `None` stands for a cluster.
    pub(in super::super) fn check(&self, source: Option<&Source>) -> Result<(), CliError> {
        let is_etcd = matches!(source, Some(Source::Etcd { .. }));
        let etcd = (is_etcd, "etcd");
        let flags = [
            (
                "a flag that describes a file",
                self.file != FileFlags::default(),
                (matches!(source, Some(Source::File(_))), "a file"),
            ),
            ("--prune", self.prune, (source.is_some(), "a file or etcd")),
            ("--etcd-user", self.etcd_user.is_some(), etcd),
            ("--etcd-password-file", self.etcd_password_file.is_some(), etcd),
            ("--etcd-allow-plaintext", self.etcd_allow_plaintext, etcd),
            ("--etcd-ignore-leases", self.etcd_ignore_leases, etcd),
            ("--etcd-skip-invalid", self.etcd_skip_invalid, etcd),
        ];
        match flags.into_iter().find(|(_, is_set, (applies, _))| *is_set && !applies) {
            Some((flag, _, (_, kind))) => {
                let what = format!("{flag} applies only if --from names {kind}");
                Err(CliError::usage(what, "Omit the flag."))
            }
            None => Ok(()),
        }
    }
}

/// Rejects combinations of flags that an import does not support.
pub(super) fn check_import(source: &Source, arguments: &StartArguments) -> Result<(), CliError> {
    let named = &arguments.tables;
    if named.len() > 1 || named.iter().any(|name| name.contains('=')) {
        let remedy = "Specify --table once, or omit it if each line names its table.";
        let what = "an import from a file or etcd accepts only one --table, without renaming";
        return Err(CliError::usage(what, remedy));
    }
    if arguments.follow && matches!(source, Source::File(_)) {
        let remedy = "Omit --follow: a file is imported once.";
        return Err(CliError::usage("a file cannot be followed", remedy));
    }
    if arguments.follow && arguments.time_limit.is_some() {
        let remedy = "Omit --time-limit: the import runs until Ctrl-C.";
        return Err(CliError::usage("--time-limit cannot be used with --follow", remedy));
    }
    if matches!(source, Source::Etcd { address, .. } if address.contains('@')) {
        let remedy = "Use --etcd-user and --etcd-password-file.";
        return Err(CliError::usage("etcd's address cannot contain credentials", remedy));
    }
    Ok(())
}
