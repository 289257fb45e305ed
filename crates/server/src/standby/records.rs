//! Converts a lost entry to the records of the export.

use client::wire::to_base64;
use kafka::batch::Batch;
use machine::calls::{CallResult, Step as CallStep, StoredCall, Update};
use machine::kafka::{Operation, OperationResult, Produce, ProducePayload, Record, TransactionStep};
use machine::{Body, Decision, Offset, Outcome, Request, RequestsBy};
use node::replay::{LostEntry, Replayed};
use serde_json::json;

use super::line::Line;

/// The numbers of records in an export.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Counts {
    pub commands: u64,
    pub calls: u64,
    pub kafka_records: u64,
    pub administration: u64,
}

/// The records of one entry.
pub(super) struct Records<'a> {
    lost: &'a LostEntry,
    counts: &'a mut Counts,
    pub lines: Vec<Line>,
    /// The reason why some Kafka records are missing.
    pub problem: Option<String>,
}

impl<'a> Records<'a> {
    pub fn of(lost: &'a LostEntry, counts: &'a mut Counts) -> Records<'a> {
        let mut records = Records {
            lost,
            counts,
            lines: Vec::new(),
            problem: None,
        };
        match lost.entry.body.bare() {
            Body::Requests(requests) | Body::RequestsBy(RequestsBy(requests)) => records.add_requests(requests),
            Body::Kafka(requests) => records.add_kafka(requests),
            Body::UpdateCalls(updates) => updates.iter().for_each(|update| records.add_call_result(update)),
            Body::Tick | Body::MarkDigest | Body::ReportDigest(_) => {}
            _ => records.add_control(),
        }
        if let Some(replayed) = &lost.replayed {
            records.add_indirect_commands(replayed);
            for (key, call) in &replayed.calls {
                records.add_call(key, call);
            }
        }
        records
    }

    fn line(&self, kind: &str) -> Line {
        Line::new(kind)
            .with("index", self.lost.index.0)
            .with("time_ms", self.lost.entry.time.0)
            .with("committed", self.lost.is_committed)
    }

    fn decision(&self) -> Option<&'a Decision> {
        self.lost.replayed.as_ref()?.step.decision.as_ref()
    }

    fn add_requests(&mut self, requests: &[Request]) {
        let Some(replayed) = &self.lost.replayed else {
            for request in requests {
                let line = self.command("client", request, None);
                self.lines.push(line);
            }
            return;
        };
        // Deferred requests have no reply. They appear in the later entry that runs them.
        for (request, reply) in requests.iter().zip(&replayed.step.replies) {
            let original = (reply.index != self.lost.index).then_some(reply.index.0);
            let line = self.command("client", request, Some(&reply.outcome));
            self.lines.push(line.with("retry_of", original));
        }
    }

    /// Adds the commands that timers, the results of calls, or Kafka records have run.
    fn add_indirect_commands(&mut self, replayed: &Replayed) {
        let source = match self.lost.entry.body.bare() {
            Body::Kafka(_) => "kafka",
            Body::RunTimers(_) => "timer",
            _ => "call",
        };
        for (request, outcome) in &replayed.commands {
            let line = self.command(source, request, Some(outcome));
            self.lines.push(line);
        }
    }

    fn command(&mut self, source: &str, request: &Request, outcome: Option<&Outcome>) -> Line {
        self.counts.commands += 1;
        let line = self
            .line("command")
            .with("source", source)
            .with("principal", request.caller.as_ref().map(|caller| &caller.name))
            .with("session", request.idempotency_key.map(|key| key.session.0))
            .with("sequence", request.idempotency_key.map(|key| key.sequence.0))
            .with("idempotency_key", &request.request_key)
            .with("application", &request.application)
            .with("command", &request.command)
            .with("version", request.version)
            .with_content("payload", &request.payload);
        match outcome {
            Some(Outcome::Applied(reply)) => line.with("outcome", "applied").with_content("reply", reply),
            Some(Outcome::Refused(reply)) => line.with("outcome", "refused").with_content("reply", reply),
            Some(Outcome::Failed(failure)) => line
                .with("outcome", "failed")
                .with("code", failure.code().name())
                .with("detail", failure.to_string()),
            Some(Outcome::SessionExpired) => line.with("outcome", "session_expired"),
            None => line.with("outcome", "unknown"),
        }
    }

    fn add_call(&mut self, key: &str, call: &StoredCall) {
        self.counts.calls += 1;
        let mut line = self
            .line("call")
            .with("application", &call.route.application)
            .with("key", key)
            .with("idempotency_key", call.idempotency_key().to_string())
            .with("endpoint", &call.route.endpoint);
        // The headers are omitted, because an application may put credentials there.
        if let Some(request) = call.request() {
            line = line.with("method", request.method).with("path", &request.path);
            line = line.with_content("body", &request.body);
        }
        self.lines.push(line);
    }

    fn add_call_result(&mut self, update: &Update) {
        let CallStep::End { result } = &update.step else { return };
        let line = self
            .line("call_result")
            .with("application", &update.call.application)
            .with("key", &update.call.key);
        self.lines.push(match result {
            CallResult::Response { response } => {
                let line = line.with("status", response.status);
                line.with_content("body", &response.body)
            }
            CallResult::GaveUp { reason } => line.with("gave_up", reason.name()),
        });
    }

    /// Adds any other entry, with the description that the audit stream has. That description contains no secrets.
    fn add_control(&mut self) {
        let body = &self.lost.entry.body;
        let principal = match body {
            Body::Attributed(request) => Some(request.by.name()),
            _ => None,
        };
        let is_administration = principal.is_some() && body.bare().is_audited();
        self.counts.administration += u64::from(is_administration);
        let (name, detail) = body.describe(&self.lost.catalog);
        let line = self
            .line(if is_administration { "administration" } else { "other" })
            .with("principal", principal)
            .with("entry", name)
            .with("what", Some(detail).filter(|detail| !detail.is_empty()));
        self.lines.push(match self.decision() {
            Some(Decision::Refused { code, .. }) => line.with("outcome", "refused").with("code", code),
            _ if self.lost.replayed.is_none() => line.with("outcome", "unknown"),
            _ => line.with("outcome", "applied"),
        });
    }

    fn add_kafka(&mut self, requests: &[machine::kafka::Request]) {
        let results = match self.decision() {
            Some(Decision::Completed(results) | Decision::Deferred { results, .. }) => &results[..],
            _ => &[],
        };
        for (position, request) in requests.iter().enumerate() {
            let (operation, result) = (&request.operation, results.get(position));
            let id = match operation {
                Operation::Transaction { id, .. } => Some(id),
                _ => None,
            };
            let start = |kind| {
                let line = self.line(kind).with("transactional_id", id);
                let line = line.with("principal", request.caller.as_ref().map(|caller| &caller.name));
                match (result, self.decision()) {
                    (Some(Ok(_)), _) => line.with("outcome", "applied"),
                    (Some(Err(_)), _) | (None, Some(Decision::Refused { .. })) => line.with("outcome", "refused"),
                    (None, _) => line.with("outcome", "unknown"),
                }
            };
            if let Some(produce) = operation.batch() {
                self.add_batch(&start("kafka_record"), produce, result);
            } else if let Operation::Transaction {
                step: TransactionStep::End { commits, .. },
                ..
            } = operation
            {
                self.lines.push(start("kafka_transaction").with("commits", commits));
            }
        }
    }

    fn add_batch(&mut self, start: &Line, produce: &Produce, result: Option<&OperationResult>) {
        let base = result.and_then(|result| result.as_ref().ok());
        let mut position = 0;
        let mut add = |record: &Record| {
            let line = start
                .clone()
                .with("topic", &produce.topic)
                .with("partition", produce.partition)
                .with("offset", base.map(|base| base.saturating_add(position)));
            self.lines.push(with_record(line, record));
            position += 1;
        };
        match &produce.load {
            ProducePayload::Records { records } | ProducePayload::SizedRecords { records, .. } => {
                records.iter().for_each(add)
            }
            ProducePayload::Batch { bytes, .. } => {
                let visit = |_, record| {
                    add(&record);
                    true
                };
                let scanned = Batch::take(&mut bytes.clone()).and_then(|batch| batch.scan(Offset(0), visit));
                if let Err(error) = scanned {
                    let reason = error.reason.unwrap_or_default();
                    self.problem = Some(format!("a Kafka batch is unreadable: {reason}"));
                }
            }
        }
        self.counts.kafka_records += position;
    }
}

fn with_record(mut line: Line, record: &Record) -> Line {
    line = line.with("timestamp_ms", record.time.0);
    if let Some(key) = &record.key {
        line = line.with_text("key", key);
    }
    if let Some(value) = &record.value {
        line = line.with_text("value", value);
    }
    let headers = record.headers.iter().map(|(name, value)| {
        let name = String::from_utf8_lossy(name);
        match value.as_deref().map(|value| (value, str::from_utf8(value))) {
            Some((_, Ok(text))) => json!({"name": name, "value": text}),
            Some((bytes, Err(_))) => json!({"name": name, "value_base64": to_base64(bytes)}),
            None => json!({"name": name}),
        }
    });
    let headers = Vec::from_iter(headers);
    line.with("headers", (!headers.is_empty()).then_some(headers))
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use machine::{ChangeAccess, Digest, Entry, Index, Requester, TimeMs, TokenId};
    use node::replay::Step;

    use super::*;

    /// Returns the records of an uncommitted entry, which was replayed if it has a decision.
    fn check(body: Body, decision: Option<Decision>) -> String {
        let replayed = decision.map(|decision| Replayed {
            step: Step {
                decision: Some(decision),
                ..Step::default()
            },
            commands: Vec::new(),
            calls: Vec::new(),
        });
        let lost = LostEntry {
            index: Index(7),
            is_committed: false,
            entry: Entry { time: TimeMs(1), body },
            catalog: Default::default(),
            replayed,
        };
        let lines = Records::of(&lost, &mut Counts::default()).lines;
        let text = String::from_iter(lines.into_iter().map(Line::finish));
        text.replace(r#""index":7,"time_ms":1,"committed":false"#, "…")
    }

    #[test]
    fn kafka_batch_becomes_records_with_offsets() {
        let record = |value| Record {
            value: Some(Bytes::from_static(value)),
            ..Record::default()
        };
        let bytes = kafka::batch::encode(&[(Offset(0), record(b"a")), (Offset(1), record(b"\xff"))], None);
        let produce = Produce {
            topic: "orders".to_owned(),
            partition: 2,
            sequenced: None,
            load: ProducePayload::Batch { count: 2, bytes },
        };
        let (caller, operation) = (None, Operation::Produce { produce });
        let body = Body::Kafka(vec![machine::kafka::Request { caller, operation }]);
        let start = r#"{"type":"kafka_record",…,"outcome":"applied","topic":"orders","partition":2"#;
        assert_eq!(
            check(body, Some(Decision::Completed(vec![Ok(40)]))),
            format!(
                r#"{start},"offset":40,"timestamp_ms":0,"value":"a"}}{start},"offset":41,"timestamp_ms":0,"value_base64":"/w=="}}"#
            )
        );
    }

    #[test]
    fn revocation_is_readable_without_a_replay() {
        let token = TokenId::of(&Digest([1; 32]));
        let (caller, from) = (None, String::new());
        let body = Body::ChangeAccess(ChangeAccess::RevokeToken { token }).requested_by(Requester { caller, from });
        let start = r#"{"type":"administration",…,"principal":"anonymous","entry":"ChangeAccess""#;
        assert_eq!(
            check(body, None),
            format!(r#"{start},"what":"revoke token {token}","outcome":"unknown"}}"#)
        );
    }
}
