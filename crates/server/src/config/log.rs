/// Crate names of Seachange's components, which are the log targets.
const COMPONENTS: [&str; 8] = [
    "seachange",
    "node",
    "edge",
    "store",
    "host",
    "machine",
    "client",
    "environment",
];

/// Filter directives for third-party libraries. Seachange logs a lost peer once, whereas the Raft library would log
/// every failed vote request, and every failed replication attempt twice.
const LIBRARIES: &str = "openraft=warn,openraft::core::raft_core=error,openraft::replication=error,\
                         openraft::engine::handler::replication_handler=error,fjall=warn,lsm_tree=warn,\
                         lsm_tree::tree=error";

/// Filter directives for the modules that log an error when Raft stops or a compaction is cancelled, even at a clean
/// shutdown. After a real failure, the node exits with the cause.
const CANCELLATIONS: &str = "openraft::core::heartbeat=off,openraft::raft::raft_inner=off,\
                             openraft::raft::stream_append=off,lsm_tree::compaction::worker=off";

/// A parsed log filter.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogLevels {
    /// Directives in the syntax of `tracing_subscriber::EnvFilter`.
    pub directives: String,
    /// Unrecognized level names, for which `info` is used instead.
    pub unknown: Vec<String>,
}

impl LogLevels {
    /// Parses a level, or levels per component such as `info,node=debug`.
    ///
    /// A global level applies to Seachange's own components. Libraries log only important messages unless they are
    /// named explicitly.
    #[must_use]
    pub fn read(text: &str) -> LogLevels {
        let mut unknown = Vec::new();
        let mut directives = Vec::new();
        let mut all = None;
        for part in text.split(',').map(str::trim).filter(|part| !part.is_empty()) {
            match part.rsplit_once('=') {
                // A span or field filter is passed through in `EnvFilter` syntax.
                _ if part.contains(['[', '{']) => directives.push(part.to_owned()),
                Some((target, name)) => {
                    let level = level(name).unwrap_or_else(|| {
                        unknown.push(name.trim().to_owned());
                        "info"
                    });
                    directives.push(format!("{}={level}", target.trim()));
                }
                None => match level(part) {
                    Some(level) => all = Some(level),
                    None if COMPONENTS.contains(&part) || part.contains("::") => directives.push(part.to_owned()),
                    None => unknown.push(part.to_owned()),
                },
            }
        }
        let mut first = match all {
            Some(level @ ("off" | "error")) => vec![level.to_owned()],
            Some("warn") => vec!["warn".to_owned(), LIBRARIES.to_owned()],
            Some(level @ ("debug" | "trace")) => {
                let parts = COMPONENTS.map(|part| format!("{part}={level}"));
                vec!["info".to_owned(), LIBRARIES.to_owned(), parts.join(",")]
            }
            Some(_) => vec!["info".to_owned(), LIBRARIES.to_owned()],
            // Only components were named, so all other targets stay silent.
            None if !directives.is_empty() && unknown.is_empty() => Vec::new(),
            None => vec!["info".to_owned(), LIBRARIES.to_owned()],
        };
        if all != Some("off") && !first.is_empty() {
            first.push(CANCELLATIONS.to_owned());
        }
        first.append(&mut directives);
        LogLevels {
            directives: first.join(","),
            unknown,
        }
    }
}

/// Maps a level name or a common alias to the canonical level.
fn level(name: &str) -> Option<&'static str> {
    Some(match name.trim().to_ascii_lowercase().as_str() {
        "off" | "none" | "quiet" | "silent" | "0" => "off",
        "error" | "err" | "critical" | "crit" | "fatal" | "1" => "error",
        "warn" | "warning" | "2" => "warn",
        "info" | "information" | "notice" | "normal" | "3" => "info",
        "debug" | "verbose" | "4" => "debug",
        "trace" | "all" | "5" => "trace",
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(text: &str, directives: &str, unknown: &[&str]) {
        let read = LogLevels::read(text);
        let abridged = read
            .directives
            .replace(&format!("{LIBRARIES},{CANCELLATIONS}"), "LIBRARIES");
        assert_eq!(abridged, directives, "{text}");
        assert_eq!(read.unknown, unknown, "{text}");
        let filter = tracing_subscriber::EnvFilter::builder().parse(&read.directives);
        assert!(filter.is_ok(), "{text}: {filter:?}");
    }

    #[test]
    fn level_aliases_are_recognized() {
        check("", "info,LIBRARIES", &[]);
        check("info", "info,LIBRARIES", &[]);
        check("warning", "warn,LIBRARIES", &[]);
        check("ERROR", &format!("error,{CANCELLATIONS}"), &[]);
        check("off", "off", &[]);
        check("loud", "info,LIBRARIES", &["loud"]);
        check("info, node=verbose", "info,LIBRARIES,node=debug", &[]);
        check("node=debug", "node=debug", &[]);
        check("node=loud", "info,LIBRARIES,node=info", &["loud"]);
        let debug = LogLevels::read("verbose").directives;
        assert!(
            debug.starts_with("info,openraft=warn") && debug.contains(",node=debug,"),
            "{debug}"
        );
    }
}
