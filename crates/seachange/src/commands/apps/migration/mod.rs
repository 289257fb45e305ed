//! `seachange app migration`: edits the migration history in an application's project.

mod baseline;
mod edits;
mod history;
mod index;
mod manifest;
mod name;
mod new;
mod registration;
mod schema_source;
#[cfg(test)]
mod tests;
mod undo;

use environment::Environment;

pub(super) use self::history::check_declared;

/// Subcommands of `app migration`.
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Create a migration, and add it to the project's history
    New(new::Arguments),
    /// Create a migration that undoes a finalized one
    Undo(undo::Arguments),
    /// Replace finalized migrations by a baseline, or adopt a history in place of shapes, moves and steps
    Baseline(baseline::Arguments),
}

impl Command {
    /// Runs the subcommand.
    ///
    /// # Errors
    /// Fails if the directory is not an application's project, or if the history cannot be changed as requested.
    pub async fn run(self, environment: Environment) -> anyhow::Result<()> {
        let now_ms = environment.clock.wall_ms();
        let edits = match self {
            Command::New(arguments) => arguments.plan(now_ms)?,
            Command::Undo(arguments) => arguments.plan(now_ms)?,
            Command::Baseline(arguments) => arguments.plan(&environment).await?,
        };
        edits.apply()?.into_iter().try_for_each(crate::cli::output::line)
    }
}
