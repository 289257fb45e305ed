//! Superseded by the finding `log_time_ahead`.
