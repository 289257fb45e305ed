//! Retains the start of a pipe, so that a table's types can be inferred before any row is sent.

use std::fs::File;
use std::io::{Cursor, ErrorKind, Read};
use std::os::fd::AsRawFd;
use std::sync::Arc;
use std::time::Duration;

use environment::Environment;
use parking_lot::Mutex;

use crate::commands::data::payloads::{Payloads, ReadOptions, Survey, Unreadable};

/// The total time for which the first pass waits for rows. A pipe can be a live stream that never ends.
const WAIT_MAX: Duration = Duration::from_secs(2);
/// The first pass limits only the decompressed size, which a compressed stream need not reach.
const RETAINED_BYTES_MAX: usize = 256 << 20;

#[derive(Default)]
struct Start {
    bytes: Vec<u8>,
    /// The remaining time to wait, or `None` until the header has been read.
    patience: Option<Duration>,
    is_cut_short: bool,
    has_ended: bool,
}

struct Recorder {
    pipe: Arc<File>,
    start: Arc<Mutex<Start>>,
    environment: Environment,
}

impl Read for Recorder {
    fn read(&mut self, out: &mut [u8]) -> std::io::Result<usize> {
        let (mut start, clock) = (self.start.lock(), &self.environment.clock);
        if start.has_ended || out.is_empty() {
            return Ok(0);
        }
        if let Some(patience) = start.patience {
            let began = clock.now();
            start.is_cut_short |= start.bytes.len() > RETAINED_BYTES_MAX || !is_readable(&self.pipe, patience);
            start.patience = Some(patience.saturating_sub(clock.now() - began));
        }
        if start.is_cut_short {
            return Err(ErrorKind::TimedOut.into());
        }
        let count = self.pipe.read(out)?;
        start.bytes.extend_from_slice(&out[..count]);
        start.has_ended = count == 0;
        Ok(count)
    }
}

#[expect(unsafe_code, reason = "std has no timeout for reading a pipe")]
fn is_readable(pipe: &File, within: Duration) -> bool {
    let mut entry = libc::pollfd {
        fd: pipe.as_raw_fd(),
        events: libc::POLLIN,
        revents: 0,
    };
    // SAFETY: `entry` is one valid structure, and its descriptor stays open during the call.
    unsafe { libc::poll(&raw mut entry, 1, within.as_millis() as i32) > 0 }
}

/// Makes the first pass over a table in a pipe. Returns its findings, and a reader of the whole input.
pub(super) fn survey(
    pipe: File,
    options: &ReadOptions,
    environment: Environment,
) -> Result<(Survey, Box<dyn Read + Send>), Unreadable> {
    let (pipe, start) = (Arc::new(pipe), Arc::<Mutex<Start>>::default());
    let recorder = Recorder {
        pipe: pipe.clone(),
        start: start.clone(),
        environment,
    };
    let mut payloads = Payloads::open(Box::new(recorder), options)?;
    start.lock().patience = Some(WAIT_MAX);
    if payloads.is_table()
        && let Err(error) = payloads.read_start()
        && !start.lock().is_cut_short
    {
        return Err(error);
    }
    let start = std::mem::take(&mut *start.lock());
    // A terminal reports its end only once.
    let rest = pipe.take(if start.has_ended { 0 } else { u64::MAX });
    Ok((payloads.findings(), Box::new(Cursor::new(start.bytes).chain(rest))))
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::os::fd::OwnedFd;

    use super::*;

    #[tokio::test]
    async fn open_pipe_is_typed_and_replayed() {
        let (reader, mut writer) = std::io::pipe().unwrap();
        writer.write_all(b"zip,n\n10001,1\n00501,2\n902").unwrap();
        let (pipe, options) = (OwnedFd::from(reader).into(), ReadOptions::default());
        let (survey, input) = survey(pipe, &options, environment::real::environment()).unwrap();
        writer.write_all(b"10,3\n").unwrap();
        drop(writer);
        let mut payloads = Payloads::open(input, &ReadOptions { survey, ..options }).unwrap();
        let rows = std::iter::from_fn(|| payloads.next_payload().unwrap()).flat_map(|it| it.content.unwrap());
        assert_eq!(
            String::from_utf8(rows.collect()).unwrap(),
            r#"{"zip":"10001","n":1}{"zip":"00501","n":2}{"zip":"90210","n":3}"#
        );
    }
}
