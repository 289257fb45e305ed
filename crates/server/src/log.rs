//! Non-blocking logging for a serving node. Lines are queued, and a dedicated thread writes them to standard error. If
//! the reader is slow, stuck or gone, lines are dropped and the node keeps working.

use std::backtrace::{Backtrace, BacktraceStatus};
use std::collections::VecDeque;
use std::io::{self, ErrorKind, Write};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, UNIX_EPOCH};

use environment::metrics::Counter;
use environment::{Clock, Environment};
use parking_lot::{Condvar, Mutex};
use serde_json::json;

/// Maximum size of the queued lines. Further lines are dropped.
const WAITING_BYTES_MAX: usize = 1 << 20;
/// Time limit for writing the remaining lines when the process exits.
const FLUSH_MAX: Duration = Duration::from_secs(1);
/// Pause before retrying a write that returned `WouldBlock`.
const RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// The process-wide log, set when the node starts.
static RUNNING: OnceLock<Log> = OnceLock::new();

/// A handle to the log queue. Adding a line never blocks. Clones share the same queue.
#[derive(Clone)]
pub struct Log(Arc<Shared>);

struct Shared {
    queue: Mutex<Queue>,
    /// Signalled when a line is queued, and when all lines have been written.
    changed: Condvar,
    dropped: Counter,
    clock: Arc<dyn Clock>,
    json: bool,
}

/// Starts the process-wide log. From then on, panic messages and the final error also go through it. `json` selects the
/// format of the lines that this module generates itself.
#[must_use]
pub fn start(environment: &Environment, json: bool) -> Log {
    let log = Log::new(environment.clock.clone(), json);
    if RUNNING.set(log.clone()).is_err() {
        return running().unwrap_or(log);
    }
    let writer = log.clone();
    environment.spawn_worker("log", async move { writer.write_to(&mut io::stderr()) });
    let panics = log.clone();
    // The default panic hook writes directly to standard error, and would block if that is stuck.
    std::panic::set_hook(Box::new(move |panic| {
        let thread = std::thread::current();
        let mut text = format!("thread '{}' {panic}", thread.name().unwrap_or("<unnamed>"));
        let backtrace = Backtrace::capture();
        if backtrace.status() == BacktraceStatus::Captured {
            text.push_str(&format!("\n{backtrace}"));
        }
        panics.add(panics.line_of("ERROR", &text));
    }));
    log
}

/// Returns the process-wide log, if it has been started.
#[must_use]
pub fn running() -> Option<Log> {
    RUNNING.get().cloned()
}

/// Returns the number of lines dropped so far.
#[must_use]
pub fn lines_dropped() -> u64 {
    RUNNING.get().map_or(0, |log| log.0.dropped.get())
}

/// Waits until all queued lines are written, for at most `FLUSH_MAX`. Call this before the process exits.
pub fn flush() {
    if let Some(log) = RUNNING.get() {
        log.flush(FLUSH_MAX);
    }
}

impl Log {
    fn new(clock: Arc<dyn Clock>, json: bool) -> Log {
        Log(Arc::new(Shared {
            queue: Mutex::default(),
            changed: Condvar::new(),
            dropped: Counter::default(),
            clock,
            json,
        }))
    }

    /// Queues a line, which must include its newline. If the queue is full, drops the line and counts it.
    pub fn add(&self, line: Vec<u8>) {
        if !self.0.queue.lock().add(line) {
            self.0.dropped.increment();
        }
        self.0.changed.notify_all();
    }

    fn flush(&self, limit: Duration) {
        let mut queue = self.0.queue.lock();
        let unwritten = |queue: &mut Queue| queue.writing || !queue.lines.is_empty();
        self.0.changed.wait_while_for(&mut queue, unwritten, limit);
    }

    /// Writes queued lines forever.
    fn write_to(&self, out: &mut impl Write) {
        loop {
            let next = self.next();
            self.write_one(next, out);
        }
    }

    fn next(&self) -> Next {
        let mut queue = self.0.queue.lock();
        loop {
            if let Some(next) = queue.next() {
                queue.writing = true;
                return next;
            }
            queue.writing = false;
            self.0.changed.notify_all();
            self.0.changed.wait(&mut queue);
        }
    }

    fn write_one(&self, next: Next, out: &mut impl Write) {
        let written = match &next {
            Next::Line(line) => self.write_whole(line, out),
            Next::Gap(count) => {
                let text =
                    format!("{count} log lines were dropped here because they could not be written to standard error");
                self.write_whole(&self.line_of("WARN", &text), out)
            }
        };
        if written.is_err() {
            self.0.dropped.add(self.0.queue.lock().lost(&next));
        }
    }

    fn write_whole(&self, mut line: &[u8], out: &mut impl Write) -> io::Result<()> {
        while !line.is_empty() {
            match out.write(line) {
                Ok(0) => return Err(ErrorKind::WriteZero.into()),
                Ok(count) => line = &line[count..],
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                // Another process that shares the terminal may have made it non-blocking.
                Err(error) if error.kind() == ErrorKind::WouldBlock => {
                    self.0.changed.wait_for(&mut self.0.queue.lock(), RETRY_INTERVAL);
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Formats a message like a regular log line. It bypasses the log filter.
    fn line_of(&self, level: &str, text: &str) -> Vec<u8> {
        let now = UNIX_EPOCH + Duration::from_millis(self.0.clock.wall_ms());
        let now = humantime::format_rfc3339_micros(now);
        let target = "seachange::server::log";
        let line = if self.0.json {
            json!({
                "timestamp": now.to_string(), "level": level, "fields": {"message": text}, "target": target,
            })
            .to_string()
        } else {
            format!("{now} {level:>5} {target}: {text}")
        };
        (line + "\n").into_bytes()
    }
}

/// Treats each `write` call as one line, which is how `tracing` writes.
impl Write for Log {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.add(line.to_vec());
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[derive(Default)]
struct Queue {
    lines: VecDeque<Vec<u8>>,
    bytes: usize,
    /// Whether a line was dropped because the queue was full. No further line is accepted until the queue has drained,
    /// so that the dropped lines are consecutive and can be reported at the right position in the output.
    full: bool,
    /// Number of dropped lines that have not been reported yet.
    unreported: u64,
    /// Whether a line is being written.
    writing: bool,
}

/// The next item to write.
#[derive(Debug, PartialEq, Eq)]
enum Next {
    Line(Vec<u8>),
    /// A notice that this many lines were dropped at this position.
    Gap(u64),
}

impl Queue {
    /// Queues a line. Returns `false` if it was dropped.
    fn add(&mut self, line: Vec<u8>) -> bool {
        if self.full || self.bytes + line.len() > WAITING_BYTES_MAX {
            self.full = true;
            self.unreported += 1;
            return false;
        }
        self.bytes += line.len();
        self.lines.push_back(line);
        true
    }

    fn take(&mut self) -> Option<Vec<u8>> {
        let line = self.lines.pop_front()?;
        self.bytes -= line.len();
        Some(line)
    }

    fn next(&mut self) -> Option<Next> {
        // If the queue overflowed, the dropped lines are reported after the earlier lines have been written. If a write
        // failed, they are reported before the next line.
        if self.unreported > 0 && self.full == self.lines.is_empty() {
            self.full = false;
            return Some(Next::Gap(std::mem::take(&mut self.unreported)));
        }
        self.take().map(Next::Line)
    }

    /// Records a failed write so that it is reported later. Returns the number of lines newly lost.
    fn lost(&mut self, what: &Next) -> u64 {
        let (earlier, lost) = match what {
            Next::Line(_) => (0, 1),
            // The notice could not be written, so writing the next line would fail too. That line is dropped without an
            // attempt.
            Next::Gap(count) => (*count, u64::from(self.take().is_some())),
        };
        self.unreported += earlier + lost;
        lost
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A writer that returns the scripted results in order, and then accepts everything.
    struct ScriptedWriter {
        text: Vec<u8>,
        results: VecDeque<io::Result<usize>>,
    }

    impl Write for ScriptedWriter {
        fn write(&mut self, line: &[u8]) -> io::Result<usize> {
            let count = self.results.pop_front().unwrap_or(Ok(line.len()))?.min(line.len());
            self.text.extend_from_slice(&line[..count]);
            Ok(count)
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    fn log() -> Log {
        Log::new(environment::real::environment().clock, false)
    }

    /// Writes all queued lines, and returns them without their timestamps.
    fn written(log: &Log, responses: Vec<io::Result<usize>>) -> Vec<String> {
        let mut reader = ScriptedWriter {
            text: Vec::new(),
            results: responses.into(),
        };
        loop {
            let Some(next) = log.0.queue.lock().next() else { break };
            log.write_one(next, &mut reader);
        }
        let text = String::from_utf8(reader.text).unwrap();
        let bare = |line: &str| {
            line.split_once("seachange::server::log: ")
                .map_or(line, |(_, text)| text)
                .to_owned()
        };
        text.lines().map(bare).collect()
    }

    fn gap(count: u64) -> String {
        format!("{count} log lines were dropped here because they could not be written to standard error")
    }

    #[tokio::test]
    async fn overflow_is_counted_and_reported_in_place() {
        let log = log();
        let long = vec![b'x'; WAITING_BYTES_MAX / 2];
        for line in [&b"first\n"[..], &long, &long, b"short\n"] {
            log.add(line.to_vec());
        }
        assert_eq!(
            log.0.dropped.get(),
            2,
            "the short line was added after the gap had begun"
        );
        let lines = written(&log, Vec::new());
        assert_eq!(lines[0], "first");
        assert!(lines[1].ends_with(&gap(2)), "{}", lines[1].len());
        log.add(b"next\n".to_vec());
        assert_eq!(written(&log, Vec::new()), ["next"]);
    }

    #[tokio::test]
    async fn failed_writes_are_counted_and_reported_later() {
        let log = log();
        let broken = || Err(ErrorKind::BrokenPipe.into());
        for line in ["1\n", "2\n", "3\n"] {
            log.add(line.into());
        }
        assert_eq!(written(&log, vec![broken(), broken(), broken()]), [""; 0]);
        assert_eq!(log.0.dropped.get(), 3);
        log.add(b"4\n".to_vec());
        assert_eq!(written(&log, Vec::new()), [gap(3), "4".to_owned()]);
    }

    #[tokio::test]
    async fn partial_writes_are_completed() {
        let log = log();
        log.add(b"whole\n".to_vec());
        let responses = vec![
            Ok(2),
            Err(ErrorKind::WouldBlock.into()),
            Err(ErrorKind::Interrupted.into()),
        ];
        assert_eq!(written(&log, responses), ["whole"]);
        assert_eq!(log.0.dropped.get(), 0);
    }
}
