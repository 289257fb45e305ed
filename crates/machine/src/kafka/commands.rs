//! Kafka records that are run as commands. Each command appends one reply to `APP.commands.out`, at the offset that is
//! returned to the producer.

use std::sync::Arc;

use serde_json::value::RawValue;

use super::{ApplyContext, Code, KafkaError, OperationError, Record, Sequenced, replies_of};
use crate::calls::model::Trigger;
use crate::command::fuel_budget::Proposer;
use crate::command::run::required_upcasts;
use crate::command::tables::Tables;
use crate::tables::model::json::quoted;
use crate::{Caller, EVENT_VERSION_FIRST, Failure, Machine, Offset, Outcome, Reply, RequestView};

impl Record {
    fn header(&self, name: &str) -> Option<&[u8]> {
        self.headers.iter().rfind(|(known, _)| known == name)?.1.as_deref()
    }

    /// Returns the command name of a record in a command topic. The name is in the `command` header, or else in the
    /// key.
    #[must_use]
    pub fn command(&self) -> Option<&str> {
        let name = std::str::from_utf8(self.header("command").or(self.key.as_deref())?).ok();
        name.filter(|name| crate::manifest::is_name(name))
    }

    fn as_command<'a>(
        &'a self,
        application: &'a str,
        caller: Option<Arc<Caller>>,
    ) -> Result<RequestView<'a>, KafkaError> {
        let text = |bytes| std::str::from_utf8(bytes).ok();
        let command = self
            .command()
            .ok_or_else(|| invalid("a record has no command name: set the `command` header or the record's key"))?;
        let version = self
            .header("version")
            .map_or(Some(1), |version| text(version)?.parse().ok());
        let version = version.ok_or_else(|| invalid("the `version` header is not a decimal number"))?;
        let payload = self.value.as_deref().unwrap_or_default();
        if payload.len() > crate::limits::COMMAND_BYTES_MAX {
            return Err(Code::MESSAGE_TOO_LARGE.into());
        }
        Ok(RequestView {
            caller,
            request_key: None,
            idempotency_key: None,
            application,
            command,
            version,
            payload,
        })
    }
}

fn invalid(reason: &str) -> KafkaError {
    Code::INVALID_RECORD.with_reason(format!("{reason}; no record of the batch was applied"))
}

impl ApplyContext<'_, '_> {
    /// Runs the records until the application has used its budget. `earlier` records of their batch have already run.
    pub(super) fn run_commands(
        &mut self,
        caller: Option<&Caller>,
        application: &str,
        records: &[Record],
        earlier: u32,
        batch: Option<Sequenced>,
    ) -> Result<Offset, OperationError> {
        let (is_started, first) = (earlier > 0, batch.map(|batch| batch.after(earlier)));
        let requests = self.commands_in(caller, application, records, is_started)?;
        let (index, stream) = (self.index, replies_of(application));
        let base = self.machine.position.streams.get(&stream).copied().unwrap_or_default();
        // The other cluster of a migration may be at level 4, where the retry of a partly run batch is a fatal error.
        let journal = self.machine.catalog.journals.get(application);
        let may_divide = journal.is_none_or(|journal| journal.readers.is_empty());
        for (done, (record, request)) in records.iter().zip(requests).enumerate() {
            if may_divide && self.machine.defers(Proposer::Kafka, application) {
                self.commands_left = (records.len() - done) as u32;
                break;
            }
            let position = self.machine.commands_run.len();
            let trigger = first.map_or(Trigger::Request, |first| Trigger::Record {
                producer: first.producer,
                epoch: first.epoch,
                sequence: first.after(done as u32).first,
            });
            let run = |machine: &mut Machine| machine.run(index, position, &request, self.world);
            let outcome = match is_started.then(|| self.machine.denied(&request)).flatten() {
                Some(denied) => denied,
                None => self.machine.triggered_by(trigger, run).map_err(OperationError::Stop)?,
            };
            let reply = Reply { index, outcome };
            reply.encode_for_digest(&self.machine.catalog, &mut self.machine.trail);
            let value = format!(
                "{{\"index\":{index},\"command\":{},{}}}",
                quoted(request.command),
                self.outcome_fields(&reply.outcome)
            );
            let key = record.header("correlation-id").or(record.key.as_deref());
            self.machine
                .emit(&stream, (key, value.as_bytes()), EVENT_VERSION_FIRST, self.world.txn);
            self.machine.commands_run.push((request.to_request(), reply.outcome));
        }
        Ok(base)
    }

    /// Converts the records to requests and validates them. A batch has only one error code, so one invalid record
    /// rejects the whole batch. Once a batch has started, such a record fails alone.
    fn commands_in<'r>(
        &self,
        caller: Option<&Caller>,
        application: &'r str,
        records: &'r [Record],
        is_started: bool,
    ) -> Result<Vec<RequestView<'r>>, KafkaError> {
        let tables = Tables::of(&self.machine.catalog, application).ok_or(Code::UNKNOWN_TOPIC_OR_PARTITION)?;
        if self.machine.importing_change(application).is_some() {
            return Err(Code::POLICY_VIOLATION.with_reason(format!(
                "{application} is being migrated from another cluster, which still serves it"
            )));
        }
        let shared = caller.cloned().map(Arc::new);
        let checked = records.iter().map(|record| {
            let request = record.as_command(application, shared.clone())?;
            if is_started {
                return Ok(request);
            }
            let permission = self.machine.permission_for(&request);
            self.require(caller, &permission.action(), Code::TOPIC_AUTHORIZATION_FAILED)?;
            let rejected = |failure: Failure| invalid(&failure.message());
            tables.require_public(request.command).map_err(rejected)?;
            required_upcasts(&tables, &request).map_err(rejected)?;
            Ok(request)
        });
        checked.collect()
    }

    /// Formats an outcome as the members of a JSON object. Nodes compare the result, so a failure includes its code but
    /// no message.
    fn outcome_fields(&mut self, outcome: &Outcome) -> String {
        let (how, reply) = match outcome {
            Outcome::Applied(reply) => ("applied", reply),
            Outcome::Refused(reply) => ("refused", reply),
            Outcome::Failed(failure) => return format!(r#""outcome":"failed","code":"{}""#, failure.code().name()),
            Outcome::SessionExpired => return r#""outcome":"failed""#.to_owned(),
        };
        let Some(left) = self.reply_bytes_left.checked_sub(reply.len()) else {
            return format!(r#""outcome":"{how}","reply_bytes":{}"#, reply.len());
        };
        self.reply_bytes_left = left;
        match serde_json::from_slice::<&RawValue>(reply) {
            Ok(json) => format!(r#""outcome":"{how}","reply":{json}"#),
            Err(_) if reply.is_empty() => format!(r#""outcome":"{how}""#),
            Err(_) => {
                let digits: String = reply.iter().map(|byte| format!("{byte:02x}")).collect();
                format!(r#""outcome":"{how}","reply_hex":"{digits}""#)
            }
        }
    }
}
