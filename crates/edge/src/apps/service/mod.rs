//! The writes to applications that handlers and other features share: commands, modules and changes.

mod changes;
mod commands;
mod compat;
mod modules;
mod takeover_abort;

pub(crate) use changes::{
    StepChange, StepResponse, parse_plan, plan, plan_entry, read_plan, step, step_named, supported_plan, validate_plan,
};
pub(crate) use commands::{Command, check_name, check_names, require_request_keys, submit};
pub(crate) use modules::{Module, admit_module, store_module};

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use client::wire::{ChangePlan, Code};
    use machine::{ChangeId, Digest, Step};
    use serde_json::json;

    use super::*;
    use crate::service::Operation;

    fn encode(operation: &impl Operation) -> Result<String, Code> {
        let encoded = operation.encode().map_err(|error| error.code())?;
        let body = String::from_utf8_lossy(&encoded.body);
        Ok(format!(
            "{} {} {} {body}",
            encoded.method, encoded.target, encoded.media_type
        ))
    }

    /// A leader that runs release 0.2.0 must accept these requests.
    #[test]
    fn operations_use_released_routes() {
        let command = Command::new("documents", "write", "{}");
        let expected = "POST /v1/apps/documents/commands/write?version=1 application/json {}";
        assert_eq!(encode(&command).unwrap(), expected);

        let (digest, bytes) = (Digest::of(b"wasm"), Bytes::from_static(b"wasm"));
        let expected = format!("PUT /v1/modules/{digest} application/octet-stream wasm");
        assert_eq!(encode(&Module { digest, bytes }).unwrap(), expected);

        let abort = StepChange {
            change: ChangeId(5),
            step: Step::Abort,
            reason: None,
        };
        assert_eq!(encode(&abort).unwrap(), "POST /v1/changes/5/abort application/json {}");
    }

    #[test]
    fn invalid_name_never_reaches_a_path() {
        let command = |application, name| encode(&Command::new(application, name, "{}"));
        assert_eq!(command("../tokens", "piece"), Err(Code::UnknownApplication));
        assert_eq!(command("ledger", "open?"), Err(Code::UnknownCommand));
    }

    #[test]
    fn plan_has_the_depth_limit_of_its_route() {
        let encode_nested = |depth: usize| {
            let plan = json!({"manifest": {"application": "a", "version": 1}, "code": {"native": true}});
            let mut plan: ChangePlan = parse_plan(&plan.to_string().into()).unwrap();
            let value = (0..depth).fold(json!(true), |inner, _| json!([inner]));
            plan.manifest.config.insert("rule".to_owned(), value);
            encode(&plan).map(drop)
        };
        assert_eq!(encode_nested(100), Ok(()));
        assert_eq!(encode_nested(128), Err(Code::Malformed));
    }
}
