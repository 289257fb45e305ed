//! Collects the errors that nodes log. An error is a violation unless a disk fault was injected. Without this check, a
//! node that corrupts its data and then repairs it from the other nodes would appear healthy.

use std::cell::RefCell;
use std::fmt::{self, Write};
use std::sync::Once;

use environment::with_current;
use tracing::field::{Field, Visit};
use tracing::{Event, Level, Metadata, Subscriber};
use tracing_subscriber::filter::filter_fn;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::FormatTime;
use tracing_subscriber::layer::{Context, Layer, SubscriberExt};
use tracing_subscriber::{EnvFilter, Registry};

/// The code that the listener gives to the Raft library's warning that a follower has lost acknowledged entries.
pub const LOG_REVERTED: &str = "log_reverted";
/// Part of that warning. The library does not give it a code.
const LOG_REVERTED_MESSAGE: &str = "follower log is reverted";
/// The module that logs that warning.
const LOG_REVERTED_TARGET: &str = "openraft::progress::entry::update";

thread_local! {
    /// The errors of the run on this thread. A run always stays on one thread.
    static ERRORS: RefCell<Vec<LogEvent>> = const { RefCell::new(Vec::new()) };
    static WARNING: RefCell<Option<String>> = const { RefCell::new(None) };
}

/// Installs the process-wide log subscriber, once. Log lines that match the filter `filter` are also written to stderr.
pub fn listen(filter: &str) {
    static INIT: Once = Once::new();
    INIT.call_once(|| {
        let lines = tracing_subscriber::fmt::layer()
            .with_writer(std::io::stderr)
            .with_timer(SimulatedTime);
        let log = Registry::default()
            .with(lines.with_filter(EnvFilter::new(filter)))
            .with(Listener.with_filter(filter_fn(is_of_interest).with_max_level_hint(Level::WARN)));
        tracing::subscriber::set_global_default(log).ok();
    });
}

/// A log timestamp in seconds of simulated time, from the clock of the node that logs the line.
struct SimulatedTime;

impl FormatTime for SimulatedTime {
    fn format_time(&self, writer: &mut Writer<'_>) -> fmt::Result {
        let now = with_current(|environment| environment.clock.now());
        write!(writer, "{:.6}", now.0.as_secs_f64())
    }
}

/// Returns the errors logged on this thread since the last call.
#[must_use]
pub fn take() -> Vec<LogEvent> {
    ERRORS.take()
}

/// Returns the last warning that a node logged on this thread since the last call.
#[must_use]
pub fn take_warning() -> Option<String> {
    WARNING.take()
}

/// Discards the errors that `work` logs.
pub fn ignoring(work: impl FnOnce()) {
    let before = ERRORS.take();
    work();
    ERRORS.set(before);
}

/// Selects warnings and errors of Seachange's crates. Errors of the Raft library and the state store are ignored,
/// because the calling code decides whether they matter.
fn is_of_interest(metadata: &Metadata<'_>) -> bool {
    let ours = ["node", "store", "edge", "seachange", "host"];
    let crate_name = metadata.target().split("::").next().unwrap_or_default();
    *metadata.level() <= Level::WARN && (ours.contains(&crate_name) || metadata.target() == LOG_REVERTED_TARGET)
}

struct Listener;

impl<S: Subscriber> Layer<S> for Listener {
    fn on_event(&self, event: &Event<'_>, _context: Context<'_, S>) {
        let mut logged = LogEvent::default();
        event.record(&mut logged);
        if logged.text.contains(LOG_REVERTED_MESSAGE) {
            logged.code = LOG_REVERTED.to_owned();
        }
        if *event.metadata().level() == Level::ERROR || logged.code == LOG_REVERTED {
            ERRORS.with_borrow_mut(|errors| errors.push(logged));
        } else {
            WARNING.set(Some(logged.text));
        }
    }
}

/// A warning or error that a node has logged.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct LogEvent {
    /// One of [`node::log_code`] or [`LOG_REVERTED`]. It is empty if the event has no code.
    pub code: String,
    /// The message and the other fields, for display only.
    pub text: String,
}

impl Visit for LogEvent {
    fn record_str(&mut self, field: &Field, value: &str) {
        if field.name() == "code" {
            value.clone_into(&mut self.code);
        } else {
            self.record_debug(field, &value);
        }
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        let separator = if self.text.is_empty() { "" } else { ", " };
        let written = match field.name() {
            "message" => write!(self.text, "{separator}{value:?}"),
            name => write!(self.text, "{separator}{name}={value:?}"),
        };
        debug_assert!(written.is_ok(), "writing to a string cannot fail");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_node_errors_are_collected() {
        listen("off");
        tracing::error!(target: "node::condition", code = "a_code", reason = "a bit", "damaged");
        tracing::warn!(target: "node::condition", "nothing bad");
        tracing::error!(target: "openraft::core", "not ours");
        let (code, text) = ("a_code".to_owned(), "damaged, reason=\"a bit\"".to_owned());
        assert_eq!(take(), [LogEvent { code, text }]);
        assert!(take().is_empty());
        assert_eq!(take_warning().as_deref(), Some("nothing bad"));
    }
}
