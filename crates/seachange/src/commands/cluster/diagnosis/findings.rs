use serde::Serialize;

use super::{Latency, NodeReport};

/// Threshold for `fdatasync` latency, in seconds. Above it, every command is noticeably delayed.
const FSYNC_P99_MAX: f64 = 0.05;
/// Threshold for the time to apply one entry, in seconds. A slow entry delays all later entries.
const APPLY_P99_MAX: f64 = 0.1;
/// Threshold for entries that are committed but not applied. A node that lags this far serves outdated rows to stale
/// reads.
const APPLY_LAG_MAX: f64 = 1000.0;
/// Threshold for heartbeat latency, in seconds. Heartbeats involve no disk I/O, so a higher latency points to the
/// network or to CPU starvation.
const HEARTBEAT_P99_MAX: f64 = 0.05;
/// Threshold for append latency, in seconds. If appends are slow but fsync and heartbeats are not, the connection lacks
/// bandwidth.
const APPEND_P99_MAX: f64 = 0.25;
/// Ratio of p99 to p50 above which a link counts as unstable. A link that is consistently slow is merely long, as
/// between data centres.
const JITTER_RATIO_MAX: f64 = 3.0;
/// Minimum fraction of the disk that should be free.
const DISK_FREE_MIN: f64 = 0.1;
/// Maximum clock skew, in seconds. Log time follows the majority of clocks, so one more skewed clock may leave no
/// reliable majority.
const CLOCK_OFF_MAX: f64 = 5.0;
/// Maximum number of elections in ten minutes. A rolling upgrade causes one each time it stops a leader.
pub const ELECTIONS_MAX: u64 = 5;

/// The reason why a node needs attention.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Cause {
    /// The node does not respond.
    Unreachable,
    /// The node has stopped applying entries.
    Parked,
    /// The disk is nearly full.
    DiskSpace,
    /// The disk is slow.
    Fsync,
    /// The node applies entries slowly, or lags far behind.
    Apply,
    /// The network link to the node is slow.
    Network,
    /// The node's clock is skewed.
    Clock,
    /// The cluster holds frequent elections.
    Elections,
    /// The readiness check fails for a reason that no other cause explains.
    NotReady,
}

/// A problem with one node.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Finding {
    /// The node's id.
    pub node: u64,
    /// The node's name.
    pub name: String,
    /// The diagnosed cause.
    pub cause: Cause,
    /// A description that names the node, the problem and the exceeded threshold.
    pub text: String,
}

/// Diagnoses the nodes, in order. Each node has at most one finding: the cause that best explains its other symptoms.
#[must_use]
pub fn findings(nodes: &[NodeReport]) -> Vec<Finding> {
    nodes.iter().filter_map(finding).collect()
}

fn finding(node: &NodeReport) -> Option<Finding> {
    let (cause, text) = unreachable(node)
        .or_else(|| parked(node))
        .or_else(|| disk_space(node))
        .or_else(|| fsync(node))
        .or_else(|| apply(node))
        .or_else(|| network(node))
        .or_else(|| clock(node))
        .or_else(|| elections(node))
        .or_else(|| not_ready(node))?;
    Some(Finding {
        node: node.node,
        name: node.name.clone(),
        cause,
        text: format!("node {} ({}) {text}", node.name, node.node),
    })
}

type Diagnosis = Option<(Cause, String)>;

fn unreachable(node: &NodeReport) -> Diagnosis {
    let text = match (node.answers, node.reached_by_leader) {
        (false, Some(true)) => format!(
            "does not respond at {}, although the leader can reach it: check the network",
            node.http
        ),
        (false, Some(false) | None) => format!(
            "cannot be reached at {}: it is down, stopped, or partitioned (network/unreachable)",
            node.http
        ),
        (true, Some(false)) => "responds here but not to the leader: check the network between the nodes".to_owned(),
        (true, Some(true) | None) => return None,
    };
    Some((Cause::Unreachable, text))
}

fn parked(node: &NodeReport) -> Diagnosis {
    let reason = node.parked.as_ref()?;
    Some((Cause::Parked, format!("is parked and not applying entries: {reason}")))
}

fn not_ready(node: &NodeReport) -> Diagnosis {
    let reason = node.not_ready.as_ref()?;
    Some((Cause::NotReady, format!("is not ready: {reason}")))
}

fn disk_space(node: &NodeReport) -> Diagnosis {
    let (free, total) = (node.disk_free_bytes?, node.disk_total_bytes?);
    (free < total * DISK_FREE_MIN).then(|| {
        let text = format!(
            "has {} of {} free on its disk: less than {:.0} %",
            bytes(free),
            bytes(total),
            DISK_FREE_MIN * 100.0
        );
        (Cause::DiskSpace, text)
    })
}

fn fsync(node: &NodeReport) -> Diagnosis {
    let took = node.fsync?.exceeding(FSYNC_P99_MAX)?;
    let text = format!(
        "has a slow disk (fsync): fdatasync takes {took}, more than {}",
        time(FSYNC_P99_MAX)
    );
    Some((Cause::Fsync, text))
}

fn apply(node: &NodeReport) -> Diagnosis {
    if let Some(took) = node.apply.and_then(|times| times.exceeding(APPLY_P99_MAX)) {
        let text = format!(
            "is slow to apply: an entry takes {took}, more than {}",
            time(APPLY_P99_MAX)
        );
        return Some((Cause::Apply, text));
    }
    if let Some(stood) = node.apply_stood_seconds.filter(|stood| *stood > APPLY_P99_MAX) {
        let text = format!(
            "is slow to apply: it has been stuck on one entry for at least {}",
            time(stood)
        );
        return Some((Cause::Apply, text));
    }
    let lag = node.apply_lag_entries.filter(|lag| *lag > APPLY_LAG_MAX)?;
    let text = format!("has an apply lag of {lag} entries, more than {APPLY_LAG_MAX}");
    Some((Cause::Apply, text))
}

fn network(node: &NodeReport) -> Diagnosis {
    let unsteady = |times: &Latency| times.p99_seconds > times.p50_seconds * JITTER_RATIO_MAX;
    if let Some(took) = node
        .heartbeat
        .filter(unsteady)
        .and_then(|times| times.exceeding(HEARTBEAT_P99_MAX))
    {
        let text = format!(
            "has a slow link to the leader (network): a heartbeat takes {took}, more than {}",
            time(HEARTBEAT_P99_MAX)
        );
        return Some((Cause::Network, text));
    }
    let took = node.append.filter(unsteady)?.exceeding(APPEND_P99_MAX)?;
    let text = format!(
        "receives entries slowly (network): an append takes {took}, more than {}, although its fsync is fast",
        time(APPEND_P99_MAX)
    );
    Some((Cause::Network, text))
}

fn clock(node: &NodeReport) -> Diagnosis {
    let off = node.clock_off_seconds.filter(|off| *off > CLOCK_OFF_MAX)?;
    let text = format!(
        "has a clock that differs from most voters' clocks by {}, more than {}: synchronize it",
        time(off),
        time(CLOCK_OFF_MAX)
    );
    Some((Cause::Clock, text))
}

/// Returns notes on latencies that exceed a threshold but did not lead to a finding, for example because the samples
/// are old or few.
#[must_use]
pub fn remarks(nodes: &[NodeReport]) -> Vec<String> {
    let quiet = nodes.iter().filter(|node| finding(node).is_none());
    quiet.flat_map(remarks_of).collect()
}

fn remarks_of(node: &NodeReport) -> impl Iterator<Item = String> + '_ {
    let shown = [
        ("fsync", node.fsync, FSYNC_P99_MAX),
        ("apply", node.apply, APPLY_P99_MAX),
        ("heartbeat", node.heartbeat, HEARTBEAT_P99_MAX),
        ("append", node.append, APPEND_P99_MAX),
    ];
    shown.into_iter().filter_map(|(what, times, threshold)| {
        let Latency {
            p99_seconds,
            count,
            since_start,
            ..
        } = times.filter(|times| times.p99_seconds > threshold)?;
        let (took, when) = (
            time(p99_seconds),
            if since_start { "since startup" } else { "just now" },
        );
        Some(format!(
            "node {} ({}): {what} p99 is {took}, more than {}, over {count} samples {when}",
            node.name,
            node.node,
            time(threshold)
        ))
    })
}

/// Reports frequent elections only for the leader, because all members see about the same number.
fn elections(node: &NodeReport) -> Diagnosis {
    (node.leads && node.elections > ELECTIONS_MAX).then(|| {
        let text = format!(
            "is the leader after {} elections in the last ten minutes, more than {ELECTIONS_MAX}: the network \
                 between the nodes is slow or unreliable, or their machines stall",
            node.elections
        );
        (Cause::Elections, text)
    })
}

/// Formats a duration, given in seconds, with a suitable unit.
#[must_use]
pub fn time(seconds: f64) -> String {
    match seconds {
        s if s < 0.001 => format!("{:.0} µs", s * 1_000_000.0),
        s if s < 1.0 => format!("{:.1} ms", s * 1000.0),
        s => format!("{s:.1} s"),
    }
}

/// Formats a size in bytes with a suitable unit.
#[must_use]
pub fn bytes(bytes: f64) -> String {
    match bytes {
        b if b < 1024.0 * 1024.0 => format!("{:.0} KiB", b / 1024.0),
        b if b < 1024.0 * 1024.0 * 1024.0 => format!("{:.0} MiB", b / 1024.0 / 1024.0),
        b => format!("{:.1} GiB", b / 1024.0 / 1024.0 / 1024.0),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn times(p99_seconds: f64) -> Option<Latency> {
        Some(Latency {
            p50_seconds: 0.001,
            p99_seconds,
            count: 100.0,
            since_start: false,
        })
    }

    fn healthy() -> NodeReport {
        NodeReport {
            node: 3,
            name: "c".into(),
            http: "127.0.0.1:7074".into(),
            answers: true,
            fsync: times(0.004),
            apply: times(0.001),
            apply_lag_entries: Some(0.0),
            append: times(0.006),
            heartbeat: times(0.001),
            reached_by_leader: Some(true),
            disk_free_bytes: Some(5e9),
            disk_total_bytes: Some(1e10),
            ..NodeReport::default()
        }
    }

    fn found(change: impl FnOnce(&mut NodeReport)) -> Option<(Cause, String)> {
        let mut node = healthy();
        change(&mut node);
        findings(&[node]).pop().map(|finding| (finding.cause, finding.text))
    }

    #[test]
    fn unready_node_is_reported() {
        let finding = found(|node| node.not_ready = Some("it does not vote yet".into()));
        assert_eq!(finding.map(|(cause, _)| cause), Some(Cause::NotReady));
    }

    #[test]
    fn each_cause_is_diagnosed() {
        assert_eq!(found(|_| {}), None);
        let (cause, text) = found(|node| node.fsync = times(0.123)).unwrap();
        assert_eq!(cause, Cause::Fsync);
        assert_eq!(
            text,
            "node c (3) is slow for its disk (fsync): fdatasync takes 123.0 ms, more than 50.0 ms"
        );
        let cause_of = |change: fn(&mut NodeReport)| found(change).unwrap().0;
        assert_eq!(cause_of(|node| node.apply_lag_entries = Some(5000.0)), Cause::Apply);
        assert_eq!(cause_of(|node| node.apply = times(0.2)), Cause::Apply);
        assert_eq!(cause_of(|node| node.apply_stood_seconds = Some(2.0)), Cause::Apply);
        assert_eq!(cause_of(|node| node.heartbeat = times(0.2)), Cause::Network);
        assert_eq!(cause_of(|node| node.append = times(0.5)), Cause::Network);
        assert_eq!(
            cause_of(|node| node.reached_by_leader = Some(false)),
            Cause::Unreachable
        );
        assert_eq!(cause_of(|node| node.parked = Some("why".into())), Cause::Parked);
        assert_eq!(cause_of(|node| node.disk_free_bytes = Some(1e8)), Cause::DiskSpace);
        assert_eq!(cause_of(|node| node.clock_off_seconds = Some(3600.0)), Cause::Clock);
        let elected = |node: &mut NodeReport| (node.leads, node.elections) = (true, ELECTIONS_MAX + 1);
        assert_eq!(cause_of(elected), Cause::Elections);
    }

    #[test]
    fn root_cause_takes_precedence() {
        let slow_disk = found(|node| {
            node.fsync = times(0.2);
            node.append = times(0.5);
        });
        assert_eq!(
            slow_disk.unwrap().0,
            Cause::Fsync,
            "appends are slow because the disk is"
        );
        let gone = found(|node| {
            *node = NodeReport {
                node: 3,
                name: "c".into(),
                ..NodeReport::default()
            }
        });
        assert_eq!(gone.unwrap().0, Cause::Unreachable);
    }

    #[test]
    fn few_or_old_samples_cause_no_finding() {
        let few = |node: &mut NodeReport| node.fsync = times(0.2).map(|times| Latency { count: 5.0, ..times });
        assert_eq!(found(few), None, "one of five was slow");
        let old = |node: &mut NodeReport| {
            node.fsync = times(0.2).map(|times| Latency {
                since_start: true,
                ..times
            });
        };
        assert_eq!(found(old), None, "nothing happened since");
        let slow = |node: &mut NodeReport| {
            node.fsync = times(0.2).map(|times| Latency {
                p50_seconds: 0.1,
                count: 5.0,
                ..times
            });
        };
        assert_eq!(found(slow).unwrap().0, Cause::Fsync, "most samples were slow");
    }

    #[test]
    fn distant_node_gets_remark_but_no_finding() {
        let mut node = healthy();
        node.heartbeat = times(0.09).map(|times| Latency {
            p50_seconds: 0.08,
            ..times
        });
        let nodes = [node];
        assert_eq!(findings(&nodes), []);
        assert_eq!(remarks(&nodes).len(), 1);
    }

    #[test]
    fn very_slow_apply_is_always_reported() {
        for (count, since_start, is_found) in [(100.0, true, true), (5.0, false, true), (5.0, true, false)] {
            let mut node = healthy();
            node.apply = times(4.4).map(|times| Latency {
                count,
                since_start,
                ..times
            });
            let nodes = [node];
            assert_eq!(findings(&nodes).len(), usize::from(is_found), "{count} {since_start}");
            assert_eq!(remarks(&nodes).len(), usize::from(!is_found), "{count} {since_start}");
        }
        assert_eq!(remarks(&[healthy()]), [""; 0]);
    }
}
