//! Rehearsal: runs new versions on live commands, isolated from the real state, and compares their results with those
//! of the active versions.

mod compare;

use std::collections::{BTreeMap, BTreeSet};

use machine::log::codec::{Codec, put_bytes};
use machine::{
    ApplicationVersion, Applications, ChangeId, Expected, Findings, Index, NodeId, RehearsalPlan, Rehearser, Sample,
    Stop, TransformError, Trial, TrialResult, WindowReport, limits,
};
use serde_json::Value;
use tracing::warn;

pub use self::compare::same_document;
use self::compare::{ConditionError, Verdict, compare};
use crate::{Host, Registry};

/// Runs rehearsals on one node, and counts the results that differ.
pub struct RehearsalHost {
    node: NodeId,
    applications: Host,
    converter: Host,
    /// A separate host for evaluating conditions, so that they do not consume the resources of the hosts above.
    conditions: Host,
    /// The open window of each change. Several applications can be rehearsed concurrently.
    open: BTreeMap<ChangeId, OpenWindow>,
    reports: Vec<WindowReport>,
    /// The changes whose rehearsal hit a bug in the server itself, each with the reason.
    faults: Vec<(ChangeId, String)>,
}

/// A window that this node is currently rehearsing.
struct OpenWindow {
    window: Index,
    plan: RehearsalPlan,
    findings: Findings,
    /// Whether this node missed commands that other nodes rehearse. If so, it does not report the window.
    has_gap: bool,
}

impl RehearsalHost {
    /// Creates the rehearsal host for `node`, which runs the code in `registry`.
    #[must_use]
    pub fn new(node: NodeId, registry: &Registry) -> RehearsalHost {
        RehearsalHost {
            node,
            applications: registry.host(),
            converter: registry.host(),
            conditions: registry.host(),
            open: BTreeMap::new(),
            reports: Vec::new(),
            faults: Vec::new(),
        }
    }

    /// Returns the reports to propose for the windows that have closed since the last call.
    pub fn take_reports(&mut self) -> Vec<WindowReport> {
        std::mem::take(&mut self.reports)
    }

    /// Returns the changes whose rehearsal has hit a bug in the server itself since the last call, each with the
    /// reason.
    pub fn take_faults(&mut self) -> Vec<(ChangeId, String)> {
        std::mem::take(&mut self.faults)
    }

    /// Returns whether any commands are currently being rehearsed.
    #[must_use]
    pub fn is_open(&self) -> bool {
        self.open.values().any(|open| !open.has_gap)
    }

    /// Skips the rest of every open window, leaving it to other nodes.
    pub fn skip_open_windows(&mut self) {
        for open in self.open.values_mut() {
            open.has_gap = true;
        }
    }
}

impl Rehearser for RehearsalHost {
    fn open(&mut self, change: ChangeId, index: Index, nodes: &BTreeSet<NodeId>, plan: &RehearsalPlan) {
        let closed = self.open.remove(&change).filter(|open| !open.has_gap);
        self.reports.extend(closed.map(|open| WindowReport {
            node: self.node,
            change,
            window: open.window,
            findings: open.findings,
        }));
        // A change that has ended never closes its last window, so the map must be bounded.
        while self.open.len() >= limits::APPLICATIONS_MAX {
            self.open.pop_first();
        }
        if nodes.contains(&self.node) {
            let open = OpenWindow {
                window: index,
                plan: plan.clone(),
                findings: Findings::default(),
                has_gap: false,
            };
            self.open.insert(change, open);
        }
    }

    fn wants(&mut self, change: ChangeId, window: Index, index: Index, position: usize) -> bool {
        self.open.get(&change).is_some_and(|open| {
            open.window == window
                && !open.has_gap
                // The choice depends only on the count and the position, so that all nodes that take part in the window
                // rehearse the same commands.
                && open.findings.commands < limits::REHEARSED_IN_WINDOW_MAX
                && is_sampled(index, position, open.plan.one_in)
        })
    }

    fn hosts(&mut self) -> (&mut dyn Applications, &mut dyn Applications) {
        (&mut self.applications, &mut self.converter)
    }

    fn tried(&mut self, trial: Trial<'_>) {
        let Some(open) = self.open.get_mut(&trial.change) else {
            return;
        };
        let verdict = match judge_trial(&trial, &open.plan.expected, &mut self.conditions) {
            Ok(verdict) => verdict,
            Err(stop) => return self.failed(trial.change, &stop),
        };
        let findings = &mut open.findings;
        findings.commands += 1;
        findings.digest.chain(&encode_effects(&trial));
        match verdict {
            Verdict::Equal => {}
            Verdict::AsExpected => findings.expected += 1,
            Verdict::Different { description, fails } => {
                findings.differed += 1;
                findings.trapped += u64::from(fails);
                findings.samples.push(Sample {
                    index: trial.index,
                    position: trial.position as u64,
                    command: trial.command.to_owned(),
                    description,
                });
                findings.samples = Sample::most_informative(std::mem::take(&mut findings.samples));
            }
        }
    }

    fn failed(&mut self, change: ChangeId, stop: &Stop) {
        let reason = stop.reason();
        warn!(%change, reason, "cannot rehearse a command; this node will not report this window");
        match stop {
            Stop::Fault(reason) => self.faults.push((change, reason.clone())),
            Stop::Park(_) | Stop::Halt(_) | Stop::Diverged { .. } => {}
        }
        if let Some(open) = self.open.get_mut(&change) {
            open.has_gap = true;
        }
    }

    fn end_entry(&mut self) {
        self.applications.end_entry();
        self.converter.end_entry();
        self.conditions.end_entry();
    }
}

/// Compares a version's results with those of previously executed commands, outside a live rehearsal.
pub struct Judge {
    conditions: Host,
}

impl Judge {
    /// Creates a judge that runs the code in `registry`.
    #[must_use]
    pub fn new(registry: &Registry) -> Judge {
        Judge {
            conditions: registry.host(),
        }
    }

    /// Returns whether a rehearsal would accept the trial: its two results are equal, or differ only in ways that the
    /// new version declares.
    ///
    /// # Errors
    /// Fails if a local problem on this node prevents the evaluation of a condition.
    pub fn approves(&mut self, trial: &Trial<'_>) -> Result<bool, Stop> {
        let verdict = judge_trial(trial, &[], &mut self.conditions)?;
        Ok(matches!(verdict, Verdict::Equal | Verdict::AsExpected))
    }
}

/// Compares the two results of a command, evaluating the conditions that the new version declares.
fn judge_trial(trial: &Trial<'_>, expected: &[Expected], conditions: &mut Host) -> Result<Verdict, Stop> {
    if !trial.declared.is_empty() {
        // Start with new instances, so that the conditions' results do not depend on other commands in the entry.
        conditions.end_entry();
    }
    let mut stopped = None;
    let spent_before = conditions.total_fuel_spent();
    let mut judge = |condition: &str, input: &Value| {
        let spent = conditions.total_fuel_spent().saturating_sub(spent_before);
        if spent >= CONDITIONS_FUEL {
            let reason = "all the conditions of one command have used up their fuel";
            return Err(ConditionError(reason.to_owned()));
        }
        evaluate_condition(trial.transform, conditions, condition, input).map_err(|error| match error {
            TransformError::Failed(reason) => ConditionError(reason.to_string()),
            TransformError::Stop(stop) => ConditionError(stopped.insert(stop).reason().to_owned()),
        })
    };
    let verdict = compare(trial, expected, &mut judge);
    stopped.map_or(Ok(verdict), Err)
}

/// The fuel budget for all conditions of one command. Once it is exhausted, the remaining differences count as
/// unexpected.
const CONDITIONS_FUEL: u64 = 200_000_000;

/// Evaluates a jq condition on `input`, which contains the old and the new value.
fn evaluate_condition(
    transform: Option<&ApplicationVersion>,
    applications: &mut Host,
    condition: &str,
    input: &Value,
) -> Result<bool, TransformError> {
    let transform = transform.ok_or_else(|| TransformError::message("there is nothing that runs it"))?;
    let reply = machine::transform(transform, applications, condition, input.to_string().as_bytes())?;
    match &reply[..] {
        b"true" => Ok(true),
        b"false" => Ok(false),
        other => Err(TransformError::message(format!(
            "it comes to {}, and not to true or false",
            compare::abbreviate(other)
        ))),
    }
}

/// Encodes all effects of the new version, so that the digest reveals any difference between two nodes.
fn encode_effects(trial: &Trial<'_>) -> Vec<u8> {
    let mut bytes = Vec::new();
    trial.index.encode(&mut bytes);
    (trial.position as u64).encode(&mut bytes);
    let TrialResult {
        outcome,
        events,
        rows,
        schedule,
    } = &trial.new;
    match outcome {
        // Encode only the code, because the message can differ between binaries.
        machine::Outcome::Failed(failure) if trial.wordless => failure.code().encode(&mut bytes),
        outcome => outcome.encode(&mut bytes),
    }
    for (stream, key, value) in events {
        put_bytes(stream.as_bytes(), &mut bytes);
        put_bytes(key.as_deref().unwrap_or_default(), &mut bytes);
        put_bytes(value, &mut bytes);
    }
    for ((table, key), document) in rows {
        put_bytes(table.as_bytes(), &mut bytes);
        put_bytes(key, &mut bytes);
        put_bytes(document.as_deref().unwrap_or_default(), &mut bytes);
    }
    for (key, document) in schedule.timers.iter().chain(&schedule.calls) {
        put_bytes(key, &mut bytes);
        document.encode(&mut bytes);
    }
    for (position, at) in &schedule.expiries {
        position.encode(&mut bytes);
        at.encode(&mut bytes);
    }
    bytes
}

/// Returns whether the command at this index and position is in a sample of one in `one_in`. Uses SplitMix64's
/// finalizer as the hash.
fn is_sampled(index: Index, position: usize, one_in: u64) -> bool {
    if one_in <= 1 {
        return true;
    }
    let mut value = index
        .0
        .wrapping_mul(0x9e37_79b9_7f4a_7c15)
        .wrapping_add(position as u64);
    value = (value ^ (value >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    value = (value ^ (value >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    (value ^ (value >> 31)).is_multiple_of(one_in)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use bytes::Bytes;
    use machine::{DeclaredDifference, Failure, FailureCode, LossyDocument, Outcome};

    use super::*;
    use crate::transform;

    fn plan(one_in: u64) -> RehearsalPlan {
        RehearsalPlan {
            commands: 10,
            for_ms: 0,
            one_in,
            differences_max: 0,
            expected: Vec::new(),
        }
    }

    fn end(reply: &str) -> TrialResult {
        TrialResult {
            outcome: Outcome::Applied(Bytes::from(reply.to_owned())),
            events: Vec::new(),
            rows: BTreeMap::new(),
            schedule: machine::Schedule::default(),
        }
    }

    fn trial(place: usize, new: &str) -> Trial<'static> {
        Trial {
            wordless: false,
            change: ChangeId(5),
            index: Index(9),
            position: place,
            command: "put",
            real: end("1"),
            new: end(new),
            lossy: Vec::new(),
            declared: &[],
            transform: None,
        }
    }

    fn rehearsing(one_in: u64) -> RehearsalHost {
        let mut host = RehearsalHost::new(NodeId(2), &Registry::new(Vec::new()));
        let nodes = [NodeId(2), NodeId(3)].into();
        host.open(ChangeId(5), Index(7), &nodes, &plan(one_in));
        host
    }

    fn next_window(host: &mut RehearsalHost) -> Vec<WindowReport> {
        host.open(ChangeId(5), Index(20), &[NodeId(3)].into(), &plan(1));
        host.take_reports()
    }

    #[test]
    fn window_is_reported_when_next_opens() {
        let mut host = rehearsing(1);
        assert!(host.wants(ChangeId(5), Index(7), Index(9), 0));
        assert!(!host.wants(ChangeId(5), Index(8), Index(9), 0), "another window");
        host.tried(trial(0, "1"));
        host.tried(trial(1, "2"));
        assert!(host.take_reports().is_empty());
        let reports = next_window(&mut host);
        let findings = &reports[0].findings;
        assert_eq!(
            (reports.len(), reports[0].window, findings.commands, findings.differed),
            (1, Index(7), 2, 1)
        );
        assert_eq!(findings.samples[0].description, "reply:put: 1 → 2");
        assert!(!host.is_open(), "this node does not rehearse in the next window");
        // The digest depends on both the result and the position.
        let digest = |position, new| {
            let mut host = rehearsing(1);
            host.tried(trial(position, new));
            next_window(&mut host)[0].findings.digest
        };
        assert_ne!(digest(0, "1"), digest(0, "2"));
        assert_ne!(digest(0, "1"), digest(1, "1"));
        assert_eq!(digest(0, "1"), digest(0, "1"));
    }

    #[test]
    fn new_version_failure_is_counted_and_sampled_first() {
        let mut host = rehearsing(1);
        for position in 0..limits::REHEARSAL_SAMPLES_MAX + 1 {
            host.tried(trial(position, "2"));
        }
        let unreadable = Failure::new(
            FailureCode::MigrationFailed,
            "row \"ada\" could not be brought to shape 2",
        );
        let mut lossy = trial(90, "1");
        lossy.lossy.push(LossyDocument {
            table: "accounts".into(),
            key: Bytes::from_static(b"ada"),
            wrote: Bytes::from_static(b"5"),
            reads: Err(unreadable),
        });
        host.tried(lossy);
        let found = next_window(&mut host).remove(0).findings;
        assert_eq!((found.commands, found.differed, found.trapped), (18, 18, 1));
        assert_eq!(found.samples.len(), limits::REHEARSAL_SAMPLES_MAX);
        assert_eq!(
            found.samples[0].description,
            "failure:migration_failed: wrote 5 → row \"ada\" could not be brought to shape 2"
        );
    }

    /// Returns the findings for the results `old` and `new`, if the version declares a difference at `at` with the
    /// condition `when`.
    fn declared(at: &str, when: &str, old: TrialResult, new: TrialResult) -> Findings {
        let registry = Registry::new(Vec::new());
        let transform = ApplicationVersion {
            manifest: transform::manifest(),
            code: transform::code(),
        };
        let prepared = registry.prepare(&transform.manifest, &transform.code, Some(transform::MODULE));
        prepared.expect("the checked-in module runs");
        let mut host = RehearsalHost::new(NodeId(2), &registry);
        host.open(ChangeId(5), Index(7), &[NodeId(2)].into(), &plan(1));
        let declared = [DeclaredDifference {
            at: at.parse().unwrap(),
            when: when.to_owned(),
        }];
        host.tried(Trial {
            wordless: false,
            real: old,
            new,
            declared: &declared,
            transform: Some(&transform),
            ..trial(0, "1")
        });
        next_window(&mut host).remove(0).findings
    }

    #[test]
    fn declared_difference_is_expected_if_condition_holds() {
        let replies = || (end(r#"{"sum":5,"fee":0}"#), end(r#"{"sum":4,"fee":1}"#));
        let check = |at: &str, when: &str, message: &str| {
            let (old, new) = replies();
            let found = declared(at, when, old, new);
            let reported = found.samples.first().map_or("", |sample| &sample.description);
            assert_eq!((found.commands, reported), (1, message), "{at} {when}");
            assert_eq!(found.expected, u64::from(message.is_empty()), "{at} {when}");
        };
        check("reply:put", "", "");
        check(
            "reply:put",
            r#".command == "put" and .old.sum - .new.fee == .new.sum"#,
            "",
        );
        check(
            "reply:put",
            ".old.sum == .new.sum",
            "reply:put/fee: 0 → 1; reply:put/sum: 5 → 4",
        );
        check("reply:put/fee", ".new == .old + 1", "reply:put/sum: 5 → 4");
        check("reply:put/fee", "true", "reply:put/sum: 5 → 4");
        check("reply:get", "true", "reply:put/fee: 0 → 1; reply:put/sum: 5 → 4");
        check(
            "reply:put",
            ".new.sum",
            "the condition of the expected difference reply:put: it comes to 4, and not to true or false; reply:put/fee: 0 \
             → 1; reply:put/sum: 5 → 4",
        );
        for (when, reason) in [("def f: f; f", "fuel"), (".old | error", "5"), ("(", "compile")] {
            let (old, new) = replies();
            let found = declared("reply:put", when, old, new);
            assert_eq!((found.differed, found.expected), (1, 0), "{when}");
            let reported = &found.samples[0].description;
            // Only the condition's error names the declared location. The differences are at fields below it.
            assert!(reported.contains("reply:put: "), "{reported}");
            assert!(reported.contains(reason), "{when}: {reported}");
        }
    }

    #[test]
    fn condition_sees_outcome_and_missing_values() {
        let is_expected = |at: &str, when: &str, old, new| declared(at, when, old, new).expected == 1;
        let refused = TrialResult {
            outcome: Outcome::Refused(Bytes::from_static(b"no")),
            ..end("")
        };
        let ended = r#".old.applied.sum == 5 and .new.refused == "no""#;
        assert!(is_expected("reply:put", ended, end(r#"{"sum":5}"#), refused));
        let wrote = |document: Option<&'static str>| {
            let mut end = end("1");
            if let Some(document) = document {
                let position = ("accounts".to_owned(), Bytes::from_static(b"ada"));
                end.rows.insert(position, Some(Bytes::from_static(document.as_bytes())));
            }
            end
        };
        let is_new = r#".key == "ada" and (has("old") | not) and .new.fee == 1"#;
        assert!(is_expected(
            "rows:accounts",
            is_new,
            wrote(None),
            wrote(Some(r#"{"fee":1}"#))
        ));
        assert!(!is_expected(
            "rows:accounts",
            is_new,
            wrote(None),
            wrote(Some(r#"{"fee":2}"#))
        ));
        let emitted = |key: Option<&'static str>, values: &[&'static str]| {
            let events = values
                .iter()
                .map(|value| ("log".to_owned(), key.map(Bytes::from), Bytes::from(*value)));
            TrialResult {
                events: events.collect(),
                ..end("1")
            }
        };
        let more = ".new == .old + [2]";
        assert!(is_expected(
            "events:log",
            more,
            emitted(None, &["1"]),
            emitted(None, &["1", "2"])
        ));
        let keyed = r#".old.key == null and .new.key == "k""#;
        assert!(is_expected(
            "events:log",
            keyed,
            emitted(None, &["1"]),
            emitted(Some("k"), &["1"])
        ));
    }

    #[test]
    fn window_is_unreported_if_condition_cannot_run() {
        let transform = ApplicationVersion {
            manifest: transform::manifest(),
            code: transform::code(),
        };
        let mut host = rehearsing(1);
        let declared = [DeclaredDifference {
            at: "reply:put".parse().unwrap(),
            when: "true".to_owned(),
        }];
        host.tried(Trial {
            wordless: false,
            declared: &declared,
            transform: Some(&transform),
            ..trial(0, "2")
        });
        assert!(next_window(&mut host).is_empty());
    }

    #[test]
    fn window_with_gap_is_not_reported() {
        let mut host = rehearsing(1);
        host.tried(trial(0, "2"));
        host.failed(ChangeId(5), &Stop::Halt("the disk is gone".into()));
        assert!(!host.wants(ChangeId(5), Index(7), Index(9), 1));
        assert!(next_window(&mut host).is_empty());
    }

    #[test]
    fn sampling_rate_and_window_limit_apply() {
        let mut host = rehearsing(10);
        let drawn = (0..10_000)
            .filter(|position| host.wants(ChangeId(5), Index(7), Index(9), *position))
            .count();
        assert!((800..1_200).contains(&drawn), "{drawn}");
        let mut host = rehearsing(1);
        for position in 0..limits::REHEARSED_IN_WINDOW_MAX as usize {
            assert!(host.wants(ChangeId(5), Index(7), Index(9), position));
            host.tried(trial(position, "2"));
        }
        assert!(!host.wants(ChangeId(5), Index(7), Index(9), 0));
        assert_eq!(
            next_window(&mut host)[0].findings.samples.len(),
            limits::REHEARSAL_SAMPLES_MAX
        );
    }
}
