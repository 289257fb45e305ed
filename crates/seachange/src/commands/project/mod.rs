//! `seachange diff` and `seachange apply`. They keep no state, so an interrupted run is resumed by repeating it.

mod applications;
mod collections;
mod difference;
mod file;
mod finalization;
mod roles;
mod settings;
mod topics;
mod trial;

use std::path::PathBuf;
use std::pin::pin;
use std::time::Duration;

use client::Admin;
use client::wire::{AccessAllowed, ChangeRecord};
use environment::{Environment, timeout};
use serde_json::json;

use self::difference::{Difference, Status};
use self::file::Project;
use crate::cli::connection::ClusterFlags;
use crate::cli::exit::{CliError, Exit};
use crate::cli::waiter::Waiter;
use crate::cli::{home, output};
use crate::commands::apps::change_progress::{OutputMode, Watch};

pub(crate) const FILE_NAME: &str = "seachange.project.toml";

/// Flags of `diff`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Example:
  seachange diff seachange.project.toml

The exit code is 0 if the cluster matches the file, 5 if `apply` would change it, and 6 if `apply` would be rejected.")]
pub struct DiffArguments {
    /// Project file, or its directory
    #[arg(default_value = FILE_NAME, value_parser = home::path())]
    file: PathBuf,
    /// Allow shorter retention or expiry, the removal of rules and grants, and a finalization that discards values or precedes a check.
    /// Allow that only for some objects with `--allow-destructive=NAME,...`
    #[arg(long, value_name = "NAME", num_args = 0..=1, require_equals = true, value_delimiter = ',')]
    allow_destructive: Option<Vec<String>>,
    #[command(flatten)]
    cluster: ClusterFlags,
}

/// Flags of `apply`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Example:
  seachange apply seachange.project.toml

Nothing is changed unless all checks pass (exit code 6). Objects that the file does not declare are left alone.
If the command is interrupted, repeat it.")]
pub struct ApplyArguments {
    #[command(flatten)]
    project: DiffArguments,
    /// Time to wait for each change, after which it continues in the cluster (exit code 4)
    #[arg(long, value_name = "TIME", default_value = "1h", value_parser = humantime::parse_duration)]
    wait: Duration,
}

/// The connection through which objects are compared and changed.
struct Target<'a> {
    admin: Admin,
    flags: &'a ClusterFlags,
    environment: &'a Environment,
    /// The names after `--allow-destructive`, if it is given. An empty list stands for all objects.
    allow_destructive: Option<&'a [String]>,
}

impl Target<'_> {
    fn allows_destructive(&self, name: &str) -> bool {
        self.allow_destructive
            .is_some_and(|names| names.is_empty() || names.iter().any(|allowed| allowed == name))
    }

    /// Returns a watch for a change that is known to exist.
    fn watch(&self) -> Watch {
        let shown = if self.flags.json {
            OutputMode::Nothing
        } else {
            OutputMode::Lines
        };
        Watch::new(shown, self.environment).of_planned()
    }

    async fn latest_change(&self, application: &str) -> anyhow::Result<Option<ChangeRecord>> {
        let changes = self.admin.changes().await?.changes.into_iter();
        Ok(changes
            .filter(|it| it.application == application)
            .max_by_key(|it| it.id))
    }

    /// A failed check leaves the decision to the request itself.
    async fn is_denied(&self, permission: &str) -> bool {
        // Even a cluster that enforces no permissions has no anonymous administrator.
        if permission == "administer" && self.admin.access().await.is_ok_and(|it| it.you == machine::ANONYMOUS) {
            return true;
        }
        let path = format!("/v1/access/allowed?right={}", client::escape(permission));
        self.admin
            .http()
            .get_json::<AccessAllowed>(&path)
            .await
            .is_ok_and(|it| !it.allowed)
    }
}

impl DiffArguments {
    pub async fn run(self, environment: Environment) -> anyhow::Result<()> {
        let (project, target) = (Project::read(&self.file)?, self.target(&environment)?);
        let differences = self.compare(&project, &target).await?;
        self.print_json(&differences)?;
        require_unblocked(&differences, &target)?;
        if differences.is_empty() {
            return Ok(());
        }
        Err(CliError::new(
            Exit::Warnings,
            "the cluster differs from the project file",
            "Run `seachange apply` to change it.",
        )
        .with_code("differs")
        .into())
    }

    fn target<'a>(&'a self, environment: &'a Environment) -> anyhow::Result<Target<'a>> {
        Ok(Target {
            admin: self.cluster.admin(environment)?,
            flags: &self.cluster,
            environment,
            allow_destructive: self.allow_destructive.as_deref(),
        })
    }

    /// Returns and describes the differences, in the order in which they are applied. Roles are last, because they can reduce the
    /// caller's own permissions.
    async fn compare<'a>(&self, project: &'a Project, target: &'a Target<'a>) -> anyhow::Result<Vec<Difference<'a>>> {
        let mut all = settings::compare(&project.settings, target).await?;
        all.extend(topics::compare(&project.topics, target).await?);
        for (name, declared) in &project.collections {
            all.extend(collections::compare(name, declared, &project.directory, target).await?);
        }
        for (name, declared) in &project.applications {
            all.extend(applications::compare(name, declared, &project.directory, target).await?);
        }
        all.extend(roles::compare(&project.roles, target).await?);
        if !self.cluster.json {
            all.iter().try_for_each(|it| output::line(it.describe()))?;
            if all.is_empty() {
                output::line("the cluster matches the project file")?;
            }
        }
        Ok(all)
    }

    fn print_json(&self, differences: &[Difference<'_>]) -> anyhow::Result<()> {
        if self.cluster.json {
            output::json(&json!({"differences": differences}))?;
        }
        Ok(())
    }
}

fn require_unblocked(differences: &[Difference<'_>], target: &Target<'_>) -> Result<(), CliError> {
    if let Some((blocked, reason)) = differences.iter().find_map(|it| Some((it, it.blockers.first()?))) {
        return Err(CliError::new(
            Exit::Blocked,
            format!("nothing was changed: {} {}: {reason}", blocked.kind, blocked.name),
            "",
        ));
    }
    match differences
        .iter()
        .find(|it| !it.destructive.is_empty() && !target.allows_destructive(it.name))
    {
        Some(it) => Err(CliError::new(
            Exit::Blocked,
            format!(
                "nothing was changed, because the change of {} {} is destructive",
                it.kind, it.name
            ),
            format!("Correct the file, or add --allow-destructive={}.", it.name),
        )
        .with_code("destructive")),
        None => Ok(()),
    }
}

impl ApplyArguments {
    pub async fn run(self, environment: Environment) -> anyhow::Result<()> {
        let (project, target) = (Project::read(&self.project.file)?, self.project.target(&environment)?);
        let result = async {
            let mut differences = self.project.compare(&project, &target).await?;
            let applied = self.apply(&mut differences, &target).await;
            applied.and(self.project.print_json(&differences))
        };
        // A closed pipe ends other commands with success, but here it would leave the cluster half changed.
        result.await.map_err(|error| match error.downcast::<std::io::Error>() {
            Ok(error) => CliError::failed(format!("apply was interrupted: {error}"), "Repeat the command.").into(),
            Err(error) => error,
        })
    }

    async fn apply(&self, differences: &mut [Difference<'_>], target: &Target<'_>) -> anyhow::Result<()> {
        for difference in &mut *differences {
            if let Some(permission) = &difference.permission
                && target.is_denied(permission).await
            {
                difference.blockers.push(format!(
                    "it requires a token or certificate with the permission `{permission}`"
                ));
            }
        }
        require_unblocked(differences, target)?;
        let (accepted, check) = ("apply has started".to_owned(), "seachange diff".to_owned());
        let waiter = Waiter::start(&target.admin, target.environment, accepted, check).await;
        for difference in differences {
            let Some(work) = difference.work.take() else { continue };
            let subject = format!("{} {}", difference.kind, difference.name);
            difference.status = Status::Incomplete;
            let late = |_| {
                CliError::new(
                    Exit::OutcomeUnknown,
                    format!("the change of {subject} is still in progress"),
                    "`seachange change list` shows what it waits for. Repeat the command to continue waiting.",
                )
                .with_code("timeout")
            };
            timeout(target.environment, self.wait, pin!(work))
                .await
                .map_err(late)?
                .map_err(|error| waiter.explain(error))?;
            difference.status = Status::Applied;
            if !self.project.cluster.json {
                output::line(format!("applied: {subject}"))?;
            }
        }
        Ok(())
    }
}
