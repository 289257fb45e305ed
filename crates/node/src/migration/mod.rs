//! Migration from another cluster: copying data, the cutover, and its rollback.

pub(crate) mod availability;
pub(crate) mod conclusion;
pub(crate) mod copy;
pub(crate) mod deadline_duty;
pub(crate) mod digest_duty;
pub(crate) mod fence_duty;
mod formats;
#[cfg(test)]
pub(crate) mod mock_cluster;
pub(crate) mod monitor;
pub(crate) mod ownership;
pub(crate) mod remote;
pub(crate) mod rollback;
pub(crate) mod takeover;
pub(crate) mod topics;
mod transform;

use crate::background::NotLeading;

/// The reason why a step of a migration failed and will be retried.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error(transparent)]
    NotLeading(#[from] NotLeading),
    /// A request to the other cluster failed.
    #[error("{}", describe_remote(.0))]
    Remote(#[from] client::Error),
    /// This cluster did not accept an entry.
    #[error(transparent)]
    Submit(#[from] machine::SubmitError),
    #[error(transparent)]
    Read(#[from] machine::ReadError),
    #[error("a node of the other cluster responded with stale state")]
    StaleResponse,
    /// The state of one of the clusters does not allow the step. The message explains it to the operator.
    #[error("{0}")]
    Blocked(String),
}

/// Omits the client's verdict on its own request, which an operator would apply to the command that shows the message.
fn describe_remote(error: &client::Error) -> String {
    match error {
        client::Error::Unavailable(reason) => format!("the other cluster is unavailable: {reason}"),
        error => error.to_string(),
    }
}

impl Error {
    /// Converts the failure of a read of the source's events.
    fn of_event_read(error: client::Error) -> Error {
        if !error.is_events_lost() {
            return Error::Remote(error);
        }
        Error::Blocked(format!(
            "a stream can only be copied without gaps, so the source must be trimmed up to the end of a lost range, with \
             `seachange stream trim` or Kafka's DeleteRecords; export the earlier events first. The source reports: {error}"
        ))
    }
}
