//! Shows the progress of a restore or an upload: in place on a terminal, and otherwise as an occasional line.

use std::sync::Mutex;
use std::time::Duration;

use client::health::format::duration;
use environment::{Environment, Instant};
use node::RestoreEvent;

use crate::cli::output::{self, Panel};

const LINE_INTERVAL: Duration = Duration::from_secs(5);
const PANEL_INTERVAL: Duration = Duration::from_millis(200);

pub(super) struct Reporter {
    environment: Environment,
    panel: Panel,
    is_quiet: bool,
    current: Mutex<Step>,
}

struct Step {
    /// The step's name and total.
    id: (&'static str, u64),
    /// The time and the position of its first report.
    start: (Instant, u64),
    shown_at: Instant,
}

impl Reporter {
    pub fn new(environment: &Environment, is_quiet: bool) -> Reporter {
        let now = environment.clock.now();
        let current = Mutex::new(Step {
            id: ("", 0),
            start: (now, 0),
            shown_at: now,
        });
        Reporter {
            environment: environment.clone(),
            panel: Panel::new(is_quiet),
            is_quiet,
            current,
        }
    }

    pub fn report(&self, event: RestoreEvent) {
        match event {
            RestoreEvent::Notice(text) => self.panel.suspend(|| output::progress(text)),
            RestoreEvent::Progress { step, done, total } => self.advance(step, done.min(total), total),
        }
    }

    fn advance(&self, step: &'static str, done: u64, total: u64) {
        let (now, Ok(mut current)) = (self.environment.clock.now(), self.current.lock()) else {
            return;
        };
        let is_new = current.id != (step, total);
        if is_new {
            (current.id, current.start) = ((step, total), (now, done));
        }
        let text = || {
            describe(
                step,
                done,
                total,
                done.saturating_sub(current.start.1),
                now - current.start.0,
            )
        };
        if self.panel.is_visible() && (is_new || now >= current.shown_at + PANEL_INTERVAL) {
            self.panel.show(text());
        } else if !self.is_quiet && now >= current.shown_at + LINE_INTERVAL {
            output::progress(text());
        } else {
            return;
        }
        current.shown_at = now;
    }
}

/// `advanced` is the part of `done` that took `elapsed`.
fn describe(step: &str, done: u64, total: u64, advanced: u64, elapsed: Duration) -> String {
    if advanced == 0 {
        return step.to_owned();
    }
    let seconds = elapsed.as_secs_f64() * (total - done) as f64 / advanced as f64;
    format!(
        "{step}: {:.0}%, about {} remaining",
        100.0 * done as f64 / total as f64,
        duration(seconds.ceil() as u64)
    )
}
