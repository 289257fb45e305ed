//! Turns Ctrl-C and SIGTERM into errors, so that a command cleans up as it unwinds.

use std::future::Future;

use anyhow::Context;
use futures::FutureExt;
use tokio::signal::unix::{Signal, SignalKind, signal};

use super::exit::CliError;

/// A listener for Ctrl-C and SIGTERM. Once a listener has been created, these signals no longer terminate the process.
#[derive(Debug)]
pub struct Interrupts {
    interrupt: Signal,
    terminate: Signal,
}

impl Interrupts {
    /// Starts listening for the signals.
    ///
    /// # Errors
    /// The signal handlers cannot be installed.
    pub fn listen() -> anyhow::Result<Interrupts> {
        Ok(Interrupts {
            interrupt: signal(SignalKind::interrupt()).context("cannot listen for signals")?,
            terminate: signal(SignalKind::terminate()).context("cannot listen for signals")?,
        })
    }

    /// Waits for the next signal.
    pub async fn next(&mut self) {
        futures::select_biased! {
            _ = self.interrupt.recv().fuse() => {}
            _ = self.terminate.recv().fuse() => {}
        }
    }
}

/// Waits until the process receives Ctrl-C or SIGTERM.
///
/// # Errors
/// The signal handlers cannot be installed.
pub async fn interrupted() -> anyhow::Result<()> {
    Interrupts::listen()?.next().await;
    Ok(())
}

/// Runs `work` until it completes or the process is interrupted. On an interrupt, `work` is dropped, which releases its
/// resources.
///
/// # Errors
/// `work` failed, or the process was interrupted.
pub async fn unless_interrupted<T>(work: impl Future<Output = anyhow::Result<T>>) -> anyhow::Result<T> {
    let work = work.fuse();
    let stop = interrupted().fuse();
    futures::pin_mut!(work, stop);
    futures::select_biased! {
        done = work => done,
        stopped = stop => {
            stopped?;
            Err(CliError::failed("interrupted", "").into())
        }
    }
}
