//! Settings for tracing and slow-command logging.

use edge::Endpoint;

use super::setting::{self, Resolved, settings, value};
use super::{Error, file, kind};

settings! {
    /// The settings of [`Observe`] as flags.
    flags ObserveFlags;
    /// Settings for tracing and slow-command logging.
    config Observe;
    settings {
        /// Log commands that take longer than this many milliseconds, with their stage timings
        slow_command_ms: Milliseconds.default_value("1000").range(1..=3_600_000) => slow_command_ms: u64 = value;
        /// Record and export a trace for one in N commands; 0 disables sampling
        trace_one_in: Count.default_value("1000") => trace_one_in: u64 = value;
        /// Export traces to an OpenTelemetry collector (OTLP over HTTP or HTTPS), such as http://127.0.0.1:4318
        otlp_endpoint: Text.value_name("URL") => otlp_endpoint: Option<Endpoint> = endpoint;
    }
}

fn endpoint(setting: &Resolved<String>) -> Result<Option<Endpoint>, Error> {
    Ok(setting.value.as_deref().map(str::parse::<Endpoint>).transpose()?)
}
