//! A request to stop that several parts of an import can observe.

use futures::FutureExt;
use futures::future::{BoxFuture, Shared};

use crate::cli::exit::CliError;
use crate::cli::interrupt::Interrupts;

/// A signal that stays set once the process has received Ctrl-C or SIGTERM.
#[derive(Clone)]
pub(super) struct StopSignal(Shared<BoxFuture<'static, ()>>);

impl StopSignal {
    pub fn listen() -> anyhow::Result<StopSignal> {
        let mut interrupts = Interrupts::listen()?;
        Ok(StopSignal(async move { interrupts.next().await }.boxed().shared()))
    }

    /// Fails if the signal is set.
    pub fn check(&self) -> Result<(), CliError> {
        self.0.clone().now_or_never().map_or(Ok(()), |()| Err(interrupted()))
    }

    /// Runs `work` until it completes, or returns `None` as soon as the signal is set.
    pub async fn until<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        let mut work = std::pin::pin!(work.fuse());
        futures::select_biased! {
            () = self.0.clone() => None,
            done = work => Some(done),
        }
    }
}

pub(super) fn interrupted() -> CliError {
    let remedy = "The imported rows are kept. Run the command again to import the rest.";
    CliError::failed("the import was interrupted before it was complete", remedy)
}
