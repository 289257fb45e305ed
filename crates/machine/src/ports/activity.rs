//! A node's own observations of the commands that it applies. Apply never reads them.

use crate::{FailureCode, Index, Manifest, Outcome, TimeMs, Version};

/// A command that has reached its application's active version.
#[derive(Debug, Clone, Copy)]
pub struct CommandRun<'a> {
    pub manifest: &'a Manifest,
    /// The name in the request, which the manifest may not declare.
    pub command: &'a str,
    pub index: Index,
    pub time: TimeMs,
    pub outcome: &'a Outcome,
}

/// The recent runs of an application's commands.
#[derive(Debug, Clone, Default)]
pub struct RecentCommands {
    /// Ordered by name.
    pub commands: Vec<CommandSummary>,
    /// Whether commands may be missing, because the node has reached its limit.
    pub is_truncated: bool,
}

/// The recent runs of one command.
#[derive(Debug, Clone)]
pub struct CommandSummary {
    /// `None` combines all undeclared names.
    pub command: Option<String>,
    pub runs: u64,
    pub refusals: u64,
    pub failures: u64,
    /// The median execution time, if any run was timed.
    pub p50_us: Option<u64>,
    pub p99_us: Option<u64>,
}

/// A line that a command logged, or the message of its failure.
#[derive(Debug, Clone)]
pub struct LoggedLine {
    /// `None` for an undeclared name.
    pub command: Option<String>,
    pub index: Index,
    pub time: TimeMs,
    pub version: Version,
    pub failure: Option<FailureCode>,
    pub text: String,
}
