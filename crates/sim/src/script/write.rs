use std::fmt;

use super::{Condition, Script, Statement, Topic};
use crate::world::Nanos;

/// Formats a duration as seconds, with up to three decimal places and no trailing zeros.
pub(super) struct Seconds(pub Nanos);

impl fmt::Display for Seconds {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = format!("{:.3}", self.0 as f64 / 1e9);
        out.write_str(text.trim_end_matches('0').trim_end_matches('.'))
    }
}

impl fmt::Display for Condition {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Condition::Leader => out.write_str("leader"),
            Condition::Serving(who) => write!(out, "serving {who}"),
            Condition::Parked(who) => write!(out, "parked {who}"),
            Condition::Applying(who) => write!(out, "applying {who}"),
            Condition::Stopped(who) => write!(out, "stopped {who}"),
            Condition::Change(name, stage) => write!(out, "change {name} {stage}"),
            Condition::Repaired(who) => write!(out, "repaired {who}"),
            Condition::Agreement => out.write_str("agreement"),
            Condition::ServedBySecond(false) => out.write_str("served here"),
            Condition::ServedBySecond(true) => out.write_str("served beside"),
            Condition::Workloads(count) => write!(out, "workloads {count}"),
            Condition::Standbys => out.write_str("standbys"),
            Condition::Steps => out.write_str("steps"),
            Condition::Following => out.write_str("following"),
            Condition::Acknowledged(count) => write!(out, "acknowledged {count}"),
        }
    }
}

impl fmt::Display for Topic {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Topic::Versions => out.write_str("versions"),
            Topic::Parked => out.write_str("parked"),
            Topic::Stopped => out.write_str("stopped"),
            Topic::Waiting => out.write_str("waiting"),
            Topic::Change(name) => write!(out, "change {name}"),
            Topic::Streams => out.write_str("streams"),
            Topic::Leader => out.write_str("leader"),
            Topic::Takeovers => out.write_str("takeovers"),
            Topic::Elections => out.write_str("elections"),
            Topic::Levels => out.write_str("levels"),
            Topic::Topology => out.write_str("topology"),
            Topic::Errors => out.write_str("errors"),
            Topic::CommandErrors => out.write_str("command-errors"),
            Topic::Status => out.write_str("status"),
            Topic::Backup => out.write_str("backup"),
            Topic::Tiering => out.write_str("tiering"),
            Topic::Command(limit) => write!(out, "command {}", Seconds(*limit)),
            Topic::RoundTrips(time) => write!(out, "round-trips {}", Seconds(*time)),
            Topic::FullQuorum => out.write_str("full-quorum"),
            Topic::OnlyCopy => out.write_str("only-copy"),
            Topic::Standbys => out.write_str("standbys"),
            Topic::Verdict => out.write_str("verdict"),
        }
    }
}

impl fmt::Display for Statement {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Statement::At(at, action) => write!(out, "at {} {action}", Seconds(*at)),
            Statement::Now(action) => action.fmt(out),
            Statement::Wait(time) => write!(out, "wait {}", Seconds(*time)),
            Statement::Until(condition) => write!(out, "until {condition}"),
            Statement::Await(event, limit) => write!(out, "await {event} {}", Seconds(*limit)),
            Statement::Show(topic, lines) => {
                write!(out, "show {topic}")?;
                lines.iter().try_for_each(|line| write!(out, "\n  {line}"))
            }
            Statement::SetUp => out.write_str("set-up"),
            Statement::Comment(text) => write!(out, "#{text}"),
        }
    }
}

impl fmt::Display for Script {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        for comment in &self.comments {
            writeln!(out, "#{comment}")?;
        }
        writeln!(out, "seed {}\nnodes {}", self.seed, self.nodes)?;
        if self.second_nodes > 0 {
            writeln!(out, "beside {}", self.second_nodes)?;
        }
        if self.standbys > 0 {
            writeln!(out, "standbys {}", self.standbys)?;
        }
        if self.founders > 0 {
            writeln!(out, "founders {}", self.founders)?;
        }
        if !self.zones.is_empty() {
            writeln!(out, "zones {}", self.zones.join(" "))?;
        }
        if let Some(level) = self.level {
            writeln!(out, "level {level}")?;
        }
        writeln!(out, "clients {}\nrest-ms {}", self.clients, self.rest_ms)?;
        for workload in &self.workloads {
            writeln!(out, "workload {workload}")?;
        }
        let sizes = &self.sizes;
        writeln!(out, "log-segment-bytes {}", sizes.log_segment_bytes)?;
        writeln!(out, "snapshot-log-bytes {}", sizes.snapshot_log_bytes)?;
        writeln!(out, "log-keep-entries {}", sizes.log_keep_entries)?;
        writeln!(out, "replay-keep-bytes {}", sizes.replay_keep_bytes)?;
        writeln!(out, "scan-seconds {}", sizes.scan_seconds)?;
        if self.backup {
            writeln!(out, "backup")?;
        }
        if self.tiering {
            writeln!(out, "tiering")?;
        }
        writeln!(out, "---")?;
        for statement in &self.statements {
            writeln!(out, "{statement}")?;
        }
        Ok(())
    }
}
