//! Creates and stops the task group of a node.

use std::time::Duration;

use environment::{Environment, Restart, TaskGroup};
use tracing::{error, warn};

/// Time limit for each stage of a shutdown: closing the stores, and joining the tasks. A worker can block forever on a
/// hung disk.
pub(super) const STOP_TIME_MAX: Duration = Duration::from_secs(60);

/// Creates the task group for one run of a node. A node that starts in the group's environment stops the whole group
/// when it shuts down.
#[must_use]
pub fn task_group(environment: Environment) -> TaskGroup {
    TaskGroup::new(environment, log_restart)
}

fn log_restart(restart: &Restart) {
    error!(
        code = crate::log_code::TASK_RESTARTED,
        task = restart.task,
        panics = restart.panics,
        delay_seconds = restart.delay.as_secs(),
        "a background task panicked, and will be restarted"
    );
}

/// Returns the node's exit message if an essential task has failed.
pub(super) fn failure(tasks: &TaskGroup) -> Option<String> {
    tasks.failed().map(ended_unexpectedly)
}

pub(super) fn ended_unexpectedly(task: &str) -> String {
    format!(
        "the essential task \"{task}\" ended unexpectedly. This is a bug: report it with the node's log, and restart the \
         node"
    )
}

/// Cancels all tasks, and waits for them for at most `limit`.
pub(super) async fn stop(tasks: &TaskGroup, limit: Duration) {
    tasks.cancel();
    if let Err(tasks) = tasks.join(limit).await {
        warn!(?tasks, "the node has stopped, but some of its tasks are still busy");
    }
}
