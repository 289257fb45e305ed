use edge::Endpoint;

use super::Error;
use super::file::ConfigFile;
use super::flag_or_file;
use crate::cli::quantity;

/// Settings for tracing and slow-command logging.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Observe {
    /// Threshold, in milliseconds, above which a command is logged with its stage timings.
    pub slow_command_ms: u64,
    /// Trace sampling rate: one in this many commands is traced. 0 disables sampling.
    pub trace_one_in: u64,
    /// OTLP/HTTP endpoint of an OpenTelemetry collector, or `None` to disable exporting.
    pub otlp_endpoint: Option<Endpoint>,
}

/// The settings of [`Observe`] as flags.
#[derive(Debug, Clone, Default, clap::Args)]
pub struct ObserveFlags {
    /// Log commands that take longer than this many milliseconds, with their stage timings [default: 1000]
    #[arg(long, env = "SEACHANGE_SLOW_COMMAND_MS", value_name = "MS", value_parser = quantity::milliseconds)]
    pub slow_command_ms: Option<u64>,
    /// Record and export a trace for one in N commands; 0 disables sampling [default: 1000]
    #[arg(long, env = "SEACHANGE_TRACE_ONE_IN", value_name = "N")]
    pub trace_one_in: Option<u64>,
    /// Export traces to an OpenTelemetry collector (OTLP over HTTP), such as http://127.0.0.1:4318
    #[arg(long, env = "SEACHANGE_OTLP_ENDPOINT", value_name = "URL")]
    pub otlp_endpoint: Option<String>,
}

impl Observe {
    pub(super) fn merge(flags: &ObserveFlags, file: &ConfigFile) -> Result<Observe, Error> {
        let endpoint = flag_or_file(&flags.otlp_endpoint, &file.otlp_endpoint);
        let slow_command_ms = flags.slow_command_ms.or(file.slow_command_ms).unwrap_or(1000);
        super::limits::in_range("slow-command-ms", slow_command_ms, 1, 3_600_000)?;
        Ok(Observe {
            slow_command_ms,
            trace_one_in: flags.trace_one_in.or(file.trace_one_in).unwrap_or(1000),
            otlp_endpoint: endpoint.map(|text| text.parse()).transpose()?,
        })
    }
}
