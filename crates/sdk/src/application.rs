use crate::{Command, Context, Migration, Query, Refusal, Reply};

/// Deterministic code that runs on every node of a cluster.
///
/// Implement this trait for a unit struct, and store all state in tables. Data in a field would be lost, because a new
/// guest instance is created for each log entry.
///
/// **Refusals and traps.** A [`Refusal`] is a normal response in which the application declines the request and gives a
/// reason. A panic is a trap, which the caller sees as a failure of the application. In both cases, the call's writes
/// and events are discarded.
pub trait Application: Send + Sync {
    /// Runs a command. The command's name and version are always among those that the manifest declares.
    ///
    /// # Errors
    /// Returns a refusal if the application declines the command. The command then has no effect.
    fn apply(&self, context: &mut Context<'_>, command: Command<'_>) -> Result<Reply, Refusal>;

    /// Runs a query that the manifest declares. Writing or emitting in a query causes a trap.
    ///
    /// # Errors
    /// Returns a refusal if the application declines the query.
    fn query(&self, context: &mut Context<'_>, query: Query<'_>) -> Result<Reply, Refusal> {
        let _ = context;
        Err(query.unknown())
    }

    /// Converts one document between this version's shape of a table and a shape that the manifest lists under
    /// `converts`, or between neighbouring shapes of its `chain`. A row is converted up when it was written by the old
    /// version, and down so that the upgrade can be reverted. From level 4, the cluster retains the values that a round
    /// trip would lose; below it, the conversions must be exact inverses. The conversion has access only to the row.
    ///
    /// # Errors
    /// Returns a refusal if the document cannot be converted. The command that needed the row then fails.
    fn migrate(&self, row: Migration<'_>) -> Result<Vec<u8>, Refusal> {
        Err(row.unknown())
    }
}
