//! Compares the results of one command under two versions, first byte for byte and then as JSON, ignoring expected
//! differences.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use bytes::Bytes;
use machine::{Aspect, Expected, Failure, Outcome, Sample, Trial, TrialResult, limits, truncate_middle};
use serde_json::{Map, Value};

/// The maximum number of differences that are reported for one command.
const REPORTED_MAX: usize = 4;
/// The maximum length, in bytes, of the reported error of a condition.
const CONDITION_ERROR_BYTES: usize = 400;
/// The maximum length, in bytes, of a displayed value.
const SHOWN_BYTES: usize = 80;
/// The maximum length, in bytes, of the reported cause when only the new version fails. It is long because the
/// developer needs it to fix the failure.
const CAUSE_BYTES: usize = 800;

/// The result of a comparison.
pub(super) enum Verdict {
    /// The results are the same.
    Equal,
    /// The results differ, but only in expected ways.
    AsExpected,
    /// The results differ unexpectedly.
    Different {
        /// A description of the differences.
        description: String,
        /// Whether the new version fails where the active version does not.
        fails: bool,
    },
}

/// Returns whether two documents are equal, either byte for byte or as JSON.
#[must_use]
pub fn same_document(one: &[u8], other: &[u8]) -> bool {
    let parsed = |document: &[u8]| json::parse(document).ok();
    one == other || parsed(one).is_some_and(|one| parsed(other) == Some(one))
}

/// The reason why a condition could not be evaluated.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct ConditionError(pub String);

/// A function that evaluates a condition on an input, or returns the reason that it cannot.
pub(super) type Judge<'j> = dyn FnMut(&str, &Value) -> Result<bool, ConditionError> + 'j;

/// Compares the two results of a command.
pub(super) fn compare(trial: &Trial<'_>, expected: &[Expected], judge: &mut Judge<'_>) -> Verdict {
    let mut differences = Differences {
        trial,
        expected,
        judge,
        condition_error: None,
        reported: Vec::new(),
        failures: 0,
        more: 0,
        as_expected: 0,
    };
    let (real, new) = (&trial.real, &trial.new);
    let class = |end: &TrialResult| std::mem::discriminant(&end.outcome);
    if class(real) != class(new) {
        if let Outcome::Failed(failure) = &new.outcome {
            differences.fail(failure, &describe_outcome(&real.outcome));
        } else {
            let mut location = Location::of(Aspect::Reply, trial.command, "");
            location.both = (outcome_value(&real.outcome), outcome_value(&new.outcome));
            let (old, new) = (describe_outcome(&real.outcome), describe_outcome(&new.outcome));
            differences.add(&mut location, "", &old, &new);
        }
    } else {
        let location = Location::of(Aspect::Reply, trial.command, "");
        differences.documents(location, reply_body(&real.outcome), reply_body(&new.outcome));
        differences.events(real, new);
        differences.rows(real, new);
        differences.schedules(real, new);
    }
    for lossy in &trial.lossy {
        let key = lossy_string(&lossy.key);
        let location = Location::of(Aspect::WayBack, &lossy.table, &key);
        match &lossy.reads {
            Ok(reads) => differences.documents(location, Some(&lossy.wrote), Some(reads)),
            Err(failure) => differences.fail(failure, &format!("wrote {}", abbreviate(&lossy.wrote))),
        }
    }
    match (differences.reported.is_empty(), differences.as_expected) {
        (false, _) => Verdict::Different {
            fails: differences.failures > 0,
            description: differences.text(),
        },
        (true, 0) => Verdict::Equal,
        (true, _) => Verdict::AsExpected,
    }
}

struct Differences<'a, 'j> {
    trial: &'a Trial<'a>,
    expected: &'a [Expected],
    judge: &'a mut Judge<'j>,
    /// The error of the first condition that could not be evaluated.
    condition_error: Option<String>,
    reported: Vec<String>,
    /// The number of items at the start of the report that describe failures of only the new version.
    failures: usize,
    more: usize,
    as_expected: usize,
}

/// A location at which the two versions are compared, such as a reply or a row.
struct Location<'s> {
    aspect: Aspect,
    name: &'s str,
    key: &'s str,
    /// The old and new values as conditions see them, or `None` if a value is absent.
    both: (Option<Value>, Option<Value>),
    /// The cached result of each condition that was evaluated at this location, by the position of its declared
    /// difference.
    condition_results: BTreeMap<usize, bool>,
}

impl<'s> Location<'s> {
    fn of(aspect: Aspect, name: &'s str, key: &'s str) -> Location<'s> {
        Location {
            aspect,
            name,
            key,
            both: (None, None),
            condition_results: BTreeMap::new(),
        }
    }

    /// Returns whether `expected` covers the JSON pointer at this location.
    fn is_covered_by(&self, expected: &Expected, pointer: &str) -> bool {
        let rest = pointer.strip_prefix(expected.pointer.as_str());
        expected.aspect == self.aspect
            && expected.name == self.name
            && rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    }

    /// Builds the input of a condition that is declared for `pointer`. Absent values are omitted.
    fn condition_input(&self, command: &str, pointer: &str) -> Value {
        let mut input = Map::new();
        input.insert("command".into(), command.into());
        if !self.key.is_empty() {
            input.insert("key".into(), self.key.into());
        }
        let (old, new) = &self.both;
        for (name, value) in [("old", old), ("new", new)] {
            if let Some(value) = value.as_ref().and_then(|value| value.pointer(pointer)) {
                input.insert(name.into(), value.clone());
            }
        }
        Value::Object(input)
    }
}

impl Differences<'_, '_> {
    /// Compares the events of each stream, in order.
    fn events(&mut self, real: &TrialResult, new: &TrialResult) {
        let events = real.events.iter().chain(&new.events);
        let streams: BTreeSet<&String> = events.map(|(stream, ..)| stream).collect();
        for stream in streams {
            let of = |end: &'_ TrialResult| -> Vec<(Option<Bytes>, Bytes)> {
                let events = end.events.iter().filter(|(name, ..)| name == stream);
                events.map(|(_, key, value)| (key.clone(), value.clone())).collect()
            };
            let (old, new) = (of(real), of(new));
            if old.len() != new.len() {
                let count = |events: &[_]| format!("{} events", events.len());
                let all = |events: &[(_, Bytes)]| Some(events.iter().map(|(_, value)| value_of(value)).collect());
                let mut location = Location::of(Aspect::Events, stream, "");
                location.both = (all(&old), all(&new));
                self.add(&mut location, "", &count(&old), &count(&new));
                continue;
            }
            for ((old_key, old), (new_key, new)) in old.iter().zip(&new) {
                if old_key != new_key {
                    let key = |key: &Option<Bytes>| format!("key {}", key.as_deref().map_or("none".into(), abbreviate));
                    let keyed =
                        |key: &Option<Bytes>| Some(serde_json::json!({"key": key.as_deref().map(lossy_string)}));
                    let mut location = Location::of(Aspect::Events, stream, "");
                    location.both = (keyed(old_key), keyed(new_key));
                    self.add(&mut location, "", &key(old_key), &key(new_key));
                }
                self.documents(Location::of(Aspect::Events, stream, ""), Some(old), Some(new));
            }
        }
    }

    fn rows(&mut self, real: &TrialResult, new: &TrialResult) {
        let row_ids: BTreeSet<&(String, Bytes)> = real.rows.keys().chain(new.rows.keys()).collect();
        for row_id in row_ids {
            let (table, key) = (&row_id.0, lossy_string(&row_id.1));
            match (real.rows.get(row_id), new.rows.get(row_id)) {
                (Some(old), Some(new)) => {
                    self.documents(Location::of(Aspect::Rows, table, &key), old.as_ref(), new.as_ref());
                }
                (old, new) => {
                    let what = |row: Option<&Option<Bytes>>| match row {
                        Some(row) => row.as_deref().map_or("removed".into(), abbreviate),
                        None => "not written".into(),
                    };
                    let value = |row: Option<&Option<Bytes>>| row?.as_deref().map(value_of);
                    let mut location = Location::of(Aspect::Rows, table, &key);
                    location.both = (value(old), value(new));
                    self.add(&mut location, "", &what(old), &what(new));
                }
            }
        }
    }

    /// Compares timers and calls by key, and the expiry times of rows.
    fn schedules(&mut self, real: &TrialResult, new: &TrialResult) {
        for (key, old) in &real.schedule.timers {
            let new = new.schedule.timers.get(key).and_then(Option::as_ref);
            let key = lossy_string(key);
            let location = Location::of(Aspect::Timers, self.trial.command, &key);
            self.documents(location, old.as_ref(), new);
        }
        for (key, old) in &real.schedule.calls {
            let new = new.schedule.calls.get(key).and_then(Option::as_ref);
            let key = lossy_string(key);
            let location = Location::of(Aspect::Calls, self.trial.command, &key);
            self.documents(location, old.as_ref(), new);
        }
        for (row_id, old) in &real.schedule.expiries {
            // A deleted row has no expiry to compare. A row that one version does not write keeps its expiry under that version.
            let deletes = |end: &TrialResult| end.rows.get(row_id).is_some_and(Option::is_none);
            if deletes(real) || deletes(new) {
                continue;
            }
            let new = new.schedule.expiries.get(row_id).copied().flatten();
            let [old, new] = [*old, new].map(|at| at.map(|at| Bytes::from(at.0.to_string())));
            let key = lossy_string(&row_id.1);
            let location = Location::of(Aspect::Expiry, &row_id.0, &key);
            self.documents(location, old.as_ref(), new.as_ref());
        }
    }

    /// Compares two documents, either of which may be absent or not JSON.
    fn documents(&mut self, mut location: Location<'_>, old: Option<&Bytes>, new: Option<&Bytes>) {
        if old == new {
            return;
        }
        let parsed = |document: Option<&Bytes>| json::parse(document?).ok();
        if let (Some(old), Some(new)) = (parsed(old), parsed(new)) {
            location.both = (Some(old.clone()), Some(new.clone()));
            self.values(&mut location, &mut String::new(), &old, &new);
        } else {
            let what = |document: Option<&Bytes>| document.map_or("none".into(), |document| abbreviate(document));
            let value = |document: Option<&Bytes>| document.map(|document| value_of(document));
            location.both = (value(old), value(new));
            self.add(&mut location, "", &what(old), &what(new));
        }
    }

    fn values(&mut self, location: &mut Location<'_>, pointer: &mut String, old: &Value, new: &Value) {
        let end = pointer.len();
        match (old, new) {
            _ if old == new => {}
            (Value::Object(old), Value::Object(new)) => {
                let fields: BTreeSet<&String> = old.keys().chain(new.keys()).collect();
                for field in fields {
                    let _ = write!(pointer, "/{}", field.replace('~', "~0").replace('/', "~1"));
                    match (old.get(field), new.get(field)) {
                        (Some(old), Some(new)) => self.values(location, pointer, old, new),
                        (old, new) => {
                            let what = |value: Option<&Value>| value.map_or("none".into(), text);
                            self.add(location, pointer, &what(old), &what(new));
                        }
                    }
                    pointer.truncate(end);
                }
            }
            (Value::Array(old), Value::Array(new)) if old.len() == new.len() => {
                for (position, (old, new)) in old.iter().zip(new).enumerate() {
                    let _ = write!(pointer, "/{position}");
                    self.values(location, pointer, old, new);
                    pointer.truncate(end);
                }
            }
            _ => self.add(location, pointer, &text(old), &text(new)),
        }
    }

    fn add(&mut self, location: &mut Location<'_>, pointer: &str, old: &str, new: &str) {
        if self.is_expected(location, pointer) {
            self.as_expected += 1;
        } else if self.reported.len() < REPORTED_MAX {
            let row = match location.key {
                "" => String::new(),
                key => format!(" {}", clipped(key, SHOWN_BYTES)),
            };
            let path = format!("{}:{}{pointer}", location.aspect.word(), location.name);
            self.reported.push(format!("{path}{row}: {old} → {new}"));
        } else {
            self.more += 1;
        }
    }

    /// Records a failure of only the new version. Such a failure can never be expected, because it would cause the
    /// version to be reverted immediately.
    fn fail(&mut self, failure: &Failure, instead: &str) {
        if self.failures == REPORTED_MAX {
            self.more += 1;
            return;
        }
        let code = failure.code().name();
        let reason = truncate_middle(&failure.to_string(), CAUSE_BYTES);
        let what = format!("{}:{code}: {instead} → {reason}", Sample::FAILURE);
        self.reported.insert(self.failures, what);
        self.failures += 1;
        if self.reported.len() > REPORTED_MAX {
            self.reported.pop();
            self.more += 1;
        }
    }

    /// Returns whether the difference at `pointer` is listed in the plan, or is declared by the version with a
    /// condition that holds. Each condition is evaluated once, on the value at its own pointer, regardless of how many
    /// nested values differ.
    fn is_expected(&mut self, location: &mut Location<'_>, pointer: &str) -> bool {
        let covers = |expected: &Expected| location.is_covered_by(expected, pointer);
        if self.expected.iter().any(covers) {
            return true;
        }
        for (position, declared) in self.trial.declared.iter().enumerate() {
            if !location.is_covered_by(&declared.at, pointer) {
                continue;
            }
            let known = location.condition_results.get(&position).copied();
            let holds = declared.when.is_empty()
                || known.unwrap_or_else(|| {
                    if self.condition_error.is_some() {
                        // A failing condition must be fixed first, so the remaining conditions are not evaluated.
                        return false;
                    }
                    let input = location.condition_input(self.trial.command, &declared.at.pointer);
                    (self.judge)(&declared.when, &input).unwrap_or_else(|reason| {
                        let at = &declared.at;
                        self.condition_error = Some(format!("the condition of the expected difference {at}: {reason}"));
                        false
                    })
                });
            location.condition_results.insert(position, holds);
            if holds {
                return true;
            }
        }
        false
    }

    fn text(mut self) -> String {
        if let Some(reason) = &self.condition_error {
            self.reported
                .insert(self.failures, clipped(reason, CONDITION_ERROR_BYTES));
        }
        let mut text = self.reported.join("; ");
        if self.more > 0 {
            let _ = write!(text, "; and {} more", self.more);
        }
        clipped(&text, limits::SAMPLE_BYTES_MAX)
    }
}

/// Returns the part of an outcome that is compared when both outcomes are of the same kind. The details of failures are
/// not compared.
fn reply_body(outcome: &Outcome) -> Option<&Bytes> {
    match outcome {
        Outcome::Applied(reply) | Outcome::Refused(reply) => Some(reply),
        Outcome::Failed(_) | Outcome::SessionExpired => None,
    }
}

/// Returns an outcome as conditions see it when the two versions have different kinds of outcome.
fn outcome_value(outcome: &Outcome) -> Option<Value> {
    let (how, what) = match outcome {
        Outcome::Applied(reply) => ("applied", value_of(reply)),
        Outcome::Refused(reply) => ("refused", value_of(reply)),
        Outcome::Failed(failure) => ("failed", failure.to_string().into()),
        Outcome::SessionExpired => ("failed", "session expired".into()),
    };
    Some(Value::Object(Map::from_iter([(how.to_owned(), what)])))
}

/// Parses a document as JSON, or returns it as a string if it is not valid JSON.
fn value_of(document: &[u8]) -> Value {
    json::parse(document).unwrap_or_else(|_| lossy_string(document).into())
}

fn lossy_string(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

fn describe_outcome(outcome: &Outcome) -> String {
    match outcome {
        Outcome::Applied(reply) => format!("applied {}", abbreviate(reply)),
        Outcome::Refused(reply) => format!("refused {}", abbreviate(reply)),
        Outcome::Failed(failure) => format!("failed ({failure})"),
        Outcome::SessionExpired => "session expired".into(),
    }
}

fn text(value: &Value) -> String {
    clipped(&value.to_string(), SHOWN_BYTES)
}

pub(super) fn abbreviate(bytes: &[u8]) -> String {
    clipped(&String::from_utf8_lossy(bytes), SHOWN_BYTES)
}

fn clipped(text: &str, bytes_max: usize) -> String {
    if text.len() <= bytes_max {
        return text.to_owned();
    }
    let end = text.floor_char_boundary(bytes_max - '…'.len_utf8());
    format!("{}…", &text[..end])
}

#[cfg(test)]
mod tests {
    use machine::{FailureCode, Index, LossyDocument};

    use super::*;

    fn applied(reply: &str) -> TrialResult {
        TrialResult {
            outcome: Outcome::Applied(Bytes::from(reply.to_owned())),
            events: Vec::new(),
            rows: BTreeMap::new(),
            schedule: machine::Schedule::default(),
        }
    }

    fn bytes(text: &str) -> Bytes {
        Bytes::from(text.to_owned())
    }

    fn wrote(mut end: TrialResult, key: &str, document: Option<&str>) -> TrialResult {
        end.rows.insert(("accounts".into(), bytes(key)), document.map(bytes));
        end
    }

    fn emitted(mut end: TrialResult, key: Option<&str>, value: &str) -> TrialResult {
        end.events.push(("l.log".into(), key.map(bytes), bytes(value)));
        end
    }

    fn check(real: TrialResult, new: TrialResult, expected: &[&str]) -> String {
        check_trial(real, new, Vec::new(), expected)
    }

    fn check_trial(real: TrialResult, new: TrialResult, lossy: Vec<LossyDocument>, expected: &[&str]) -> String {
        let trial = Trial {
            wordless: false,
            change: machine::ChangeId(5),
            index: Index(1),
            position: 0,
            command: "put",
            real,
            new,
            lossy,
            declared: &[],
            transform: None,
        };
        let expected: Vec<Expected> = expected.iter().map(|text| text.parse().unwrap()).collect();
        match compare(&trial, &expected, &mut |_, _| Ok(false)) {
            Verdict::Equal => "equal".into(),
            Verdict::AsExpected => "as expected".into(),
            Verdict::Different {
                description: what,
                fails,
            } => {
                assert_eq!(fails, what.starts_with(Sample::FAILURE), "{what}");
                what
            }
        }
    }

    #[test]
    fn replies_are_compared_as_json() {
        let old = || applied(r#"{"a":1,"b":[1,2]}"#);
        assert_eq!(check(old(), applied(r#"{"b":[1,2], "a":1}"#), &[]), "equal");
        let new = || applied(r#"{"a":2,"b":[1,3],"c":null}"#);
        let all = "reply:put/a: 1 → 2; reply:put/b/1: 2 → 3; reply:put/c: none → null";
        assert_eq!(check(old(), new(), &[]), all);
        assert_eq!(
            check(old(), new(), &["reply:put/a", "reply:put/b"]),
            "reply:put/c: none → null"
        );
        assert_eq!(check(old(), new(), &["reply:put"]), "as expected");
        assert_eq!(check(old(), new(), &["reply:get", "rows:put", "reply:put/"]), all);
        assert_eq!(check(applied("x"), applied("y"), &[]), "reply:put: x → y");
        let many = |base: u32| applied(&serde_json::json!((base..base + 9).collect::<Vec<_>>()).to_string());
        assert!(check(many(0), many(9), &[]).ends_with("; and 5 more"));
        assert_eq!(
            check(applied(&"é".repeat(200)), applied(""), &[]).len(),
            "reply:put: ".len() + 79 + " → ".len()
        );
    }

    #[test]
    fn different_outcome_kind_is_one_difference() {
        let trapped = |detail: &str| TrialResult {
            outcome: Outcome::Failed(machine::Failure::new(FailureCode::Trapped, detail.to_owned())),
            ..applied("")
        };
        let new = wrote(trapped("it trapped"), "ada", Some("1"));
        assert_eq!(
            check(applied("1"), new, &[]),
            "failure:application_trapped: applied 1 → it trapped"
        );
        assert_eq!(check(trapped("one"), trapped("two"), &[]), "equal");
        for expected in ["reply:put", "reply:put/a"] {
            assert_eq!(
                check(applied("1"), trapped("it trapped"), &[expected]),
                "failure:application_trapped: applied 1 → it trapped",
                "a trap is never expected"
            );
        }
        assert_eq!(
            check(trapped("it trapped"), applied("1"), &["reply:put"]),
            "as expected",
            "fixing a trap can be expected"
        );
    }

    #[test]
    fn rows_and_events_are_compared_by_name() {
        let old = || wrote(applied(""), "ada", Some(r#"{"balance":5}"#));
        let new = |document| wrote(applied(""), "ada", document);
        assert_eq!(
            check(old(), new(Some(r#"{"balance":6}"#)), &[]),
            "rows:accounts/balance ada: 5 → 6"
        );
        assert_eq!(
            check(old(), new(Some(r#"{"balance":6}"#)), &["rows:accounts/balance"]),
            "as expected"
        );
        assert_eq!(
            check(old(), new(None), &[]),
            r#"rows:accounts ada: {"balance":5} → none"#
        );
        assert_eq!(
            check(old(), applied(""), &[]),
            r#"rows:accounts ada: {"balance":5} → not written"#
        );
        let event = |key, value| emitted(applied(""), key, value);
        assert_eq!(check(event(None, "1"), event(None, "1"), &[]), "equal");
        assert_eq!(check(event(None, "1"), event(None, "2"), &[]), "events:l.log: 1 → 2");
        assert_eq!(
            check(event(None, "1"), event(Some("k"), "1"), &[]),
            "events:l.log: key none → key k"
        );
        assert_eq!(
            check(event(None, "1"), applied(""), &[]),
            "events:l.log: 1 events → 0 events"
        );
        assert_eq!(check(event(None, "1"), applied(""), &["events:l.log"]), "as expected");
    }

    #[test]
    fn timers_are_compared_by_key() {
        let set = |timer: Option<&str>| {
            let mut end = applied("");
            end.schedule.timers.insert(bytes("seat"), timer.map(bytes));
            end
        };
        let (minute, second) = (Some(r#"{"at_ms":60}"#), Some(r#"{"at_ms":1}"#));
        assert_eq!(check(set(minute), set(minute), &[]), "equal");
        assert_eq!(check(set(minute), set(second), &[]), "timers:put/at_ms seat: 60 → 1");
        assert_eq!(check(set(minute), set(second), &["timers:put/at_ms"]), "as expected");
        assert_eq!(
            check(set(minute), set(None), &["timers:put/at_ms"]),
            r#"timers:put seat: {"at_ms":60} → none"#
        );
    }

    #[test]
    fn calls_are_compared_by_key() {
        let call = |cents: u32| {
            let (mut end, request) = (applied(""), format!(r#"{{"json":{{"cents":{cents}}}}}"#));
            end.schedule.calls.insert(bytes("charge"), Some(request.into()));
            end
        };
        assert_eq!(check(call(7), call(7), &[]), "equal");
        assert_eq!(check(call(7), call(700), &[]), "calls:put/json/cents charge: 7 → 700");
        assert_eq!(check(call(7), call(700), &["calls:put/json"]), "as expected");
    }

    #[test]
    fn expiry_times_are_compared_by_row() {
        let until = |document, at: Option<u64>| {
            let mut end = wrote(applied(""), "ada", document);
            let row_id = ("accounts".to_owned(), bytes("ada"));
            end.schedule.expiries.insert(row_id, at.map(machine::TimeMs));
            end
        };
        let old = || until(Some("1"), Some(60));
        assert_eq!(check(old(), old(), &[]), "equal");
        assert_eq!(
            check(old(), until(Some("1"), Some(1)), &[]),
            "expiry:accounts ada: 60 → 1"
        );
        assert_eq!(
            check(old(), until(Some("1"), None), &["rows:accounts"]),
            "expiry:accounts ada: 60 → none"
        );
        assert_eq!(
            check(old(), until(Some("1"), None), &["expiry:accounts"]),
            "as expected"
        );
        assert_eq!(check(old(), until(None, None), &["rows:accounts"]), "as expected");
    }

    #[test]
    fn expected_write_does_not_excuse_expiry() {
        let until = |mut end: TrialResult, at: Option<u64>| {
            let row_id = ("accounts".to_owned(), bytes("ada"));
            end.schedule.expiries.insert(row_id, at.map(machine::TimeMs));
            end
        };
        let reads = |at| until(applied(""), at);
        let writes = |at| until(wrote(applied(""), "ada", Some("1")), at);
        let deletes = || until(wrote(applied(""), "ada", None), None);
        for (old, new, verdict) in [
            (reads(Some(60)), writes(None), "expiry:accounts ada: 60 → none"),
            (reads(None), writes(Some(60)), "expiry:accounts ada: none → 60"),
            (writes(Some(90)), reads(Some(60)), "expiry:accounts ada: 90 → 60"),
            (reads(Some(60)), writes(Some(60)), "as expected"),
            (reads(Some(60)), deletes(), "as expected"),
            (deletes(), reads(Some(60)), "as expected"),
        ] {
            assert_eq!(check(old, new, &["rows:accounts"]), verdict);
        }
    }

    #[test]
    fn lossy_round_trip_is_a_difference() {
        let lossy = || {
            vec![LossyDocument {
                table: "accounts".into(),
                key: bytes("ada"),
                wrote: bytes(r#"{"limit":9,"name":"a"}"#),
                reads: Ok(bytes(r#"{"name":"a"}"#)),
            }]
        };
        let seen = check_trial(applied(""), applied(""), lossy(), &[]);
        assert_eq!(seen, "way-back:accounts/limit ada: 9 → none");
        let seen = check_trial(applied(""), applied(""), lossy(), &["way-back:accounts/limit"]);
        assert_eq!(seen, "as expected");
    }

    #[test]
    fn failed_round_trip_reports_full_cause() {
        let cause = format!(
            "row \"ada\" could not be brought to shape 2: {} trapped on it",
            "x".repeat(200)
        );
        let lossy = |key: &str| LossyDocument {
            table: "accounts".into(),
            key: bytes(key),
            wrote: bytes("5"),
            reads: Err(machine::Failure::new(FailureCode::MigrationFailed, cause.clone())),
        };
        let reported = format!("failure:migration_failed: wrote 5 → {cause}");
        for expected in [&[][..], &["way-back:accounts"]] {
            assert_eq!(
                check_trial(applied(""), applied(""), vec![lossy("ada")], expected),
                reported
            );
        }
        // Failures are listed before other differences, regardless of how many there are of each.
        let all = check_trial(applied("1"), applied("2"), vec![lossy("ada")], &[]);
        assert_eq!(all, format!("{reported}; reply:put: 1 → 2"));
        let many = (0..9).map(|key| lossy(&key.to_string())).collect();
        let all = check_trial(applied("1"), applied("2"), many, &[]);
        assert!(
            all.starts_with(&reported) && all.len() <= limits::SAMPLE_BYTES_MAX,
            "{all}"
        );
    }
}
