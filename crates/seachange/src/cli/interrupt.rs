//! Turns Ctrl-C and SIGTERM into errors, so that a command cleans up as it unwinds.

use std::fs::File;
use std::future::Future;
use std::io::{self, Write};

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

/// A file whose writes fail after Ctrl-C or SIGTERM, for synchronous code that must clean up.
#[derive(Debug)]
pub struct InterruptibleFile<'a> {
    file: &'a File,
    /// `None` for a pipe or a device, because a write to it can block, and a signal must then end the process.
    interrupts: Option<Interrupts>,
}

impl<'a> InterruptibleFile<'a> {
    /// Starts listening for the signals, if `file` is a regular file.
    ///
    /// # Errors
    /// The file's type cannot be read, or the signal handlers cannot be installed.
    pub fn new(file: &'a File) -> io::Result<Self> {
        let interrupts = file.metadata()?.is_file().then(Interrupts::listen);
        let interrupts = interrupts.transpose().map_err(io::Error::other)?;
        Ok(InterruptibleFile { file, interrupts })
    }
}

impl Write for InterruptibleFile<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self.interrupts.as_mut().and_then(|it| it.next().now_or_never()) {
            // Callers would retry after `ErrorKind::Interrupted`.
            Some(()) => Err(io::Error::other("interrupted")),
            None => self.file.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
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
