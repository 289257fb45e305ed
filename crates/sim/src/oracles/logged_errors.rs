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

/// Part of the Raft library's warning that a follower has lost entries that it had acknowledged.
pub const LOG_REVERTED: &str = "follower log is reverted";
/// The module that logs that warning.
const LOG_REVERTED_TARGET: &str = "openraft::progress::entry::update";

thread_local! {
    /// The errors of the run on this thread. A run always stays on one thread.
    static ERRORS: RefCell<Vec<String>> = const { RefCell::new(Vec::new()) };
    static WARNING: RefCell<Option<String>> = const { RefCell::new(None) };
}

/// Installs the process-wide log subscriber, once. Log lines that match the filter `filter` are also written to stderr.
pub fn listen(filter: &str) {
    static BEGUN: Once = Once::new();
    BEGUN.call_once(|| {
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
pub fn take() -> Vec<String> {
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
        let mut text = Text(String::new());
        event.record(&mut text);
        if *event.metadata().level() == Level::ERROR || text.0.contains(LOG_REVERTED) {
            ERRORS.with_borrow_mut(|made| made.push(text.0));
        } else {
            WARNING.set(Some(text.0));
        }
    }
}

struct Text(String);

impl Visit for Text {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        let separator = if self.0.is_empty() { "" } else { ", " };
        let written = match field.name() {
            "message" => write!(self.0, "{separator}{value:?}"),
            name => write!(self.0, "{separator}{name}={value:?}"),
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
        tracing::error!(target: "node::condition", reason = "a bit", "damaged");
        tracing::warn!(target: "node::condition", "nothing bad");
        tracing::error!(target: "openraft::core", "not ours");
        assert_eq!(take(), ["damaged, reason=\"a bit\""]);
        assert_eq!(take(), [""; 0]);
        assert_eq!(take_warning().as_deref(), Some("nothing bad"));
    }
}
