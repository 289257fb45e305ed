//! Deletes documents with their history, and repeats their first writes until erasure has removed the replies.

use client::HttpRequest;
use client::wire::Code;
use serde_json::json;

use crate::oracles::watch::Finding;
use crate::workloads::context::{Context, ensure, put_json};

const COLLECTION: &str = "/v1/collections/people";
/// A quarter of it must exceed the outages of a scenario, because the ledger's clients expect their stored replies.
const ERASURE_SECONDS: u64 = 24;

const NO_VERSIONS: &str = "an erased document has no versions";
const NOT_REPEATED: &str = "a request whose reply was erased never runs again";

pub(in crate::workloads) async fn run(context: &Context) -> Result<(), Finding> {
    super::keep_module_compiled().map_err(|error| ("set-up", format!("{error:#}")))?;
    context
        .change_collection(&put_json(COLLECTION, &json!({"versions": 10})))
        .await;
    let set = || context.admin.change_setting("erasure-seconds", Some(ERASURE_SECONDS));
    context.retry(set).await;
    while !context.should_stop() {
        let path = format!("{COLLECTION}/documents/{}", context.completed());
        let keyed = |request: HttpRequest, step: &str| request.header("idempotency-key", format!("{path}/{step}"));
        let first = keyed(put_json(&path, &json!(1)), "first");
        let erase = keyed(HttpRequest::delete(format!("{path}?for_good=true")), "erase");
        for request in [&first, &keyed(put_json(&path, &json!(2)), "second"), &erase] {
            fails_with(context, request, Code::SessionExpired).await;
        }
        let versions = HttpRequest::get(format!("{path}/versions"));
        let is_gone = || fails_with(context, &versions, Code::RowNotFound);
        ensure(is_gone().await, NO_VERSIONS, || format!("{path} has some"))?;
        // If the reply is never erased, the run reports a liveness failure.
        while !fails_with(context, &first, Code::SessionExpired).await {
            ensure(is_gone().await, NOT_REPEATED, || format!("{path} exists again"))?;
            context.pause().await;
        }
        context.complete();
    }
    Ok(())
}

/// Repeats a request until it succeeds or fails with `code`, and returns whether it has failed.
async fn fails_with(context: &Context, request: &HttpRequest, code: Code) -> bool {
    let send = || async {
        match context.send(request).await {
            Err(error) if error.code() == code => Ok(true),
            response => response.map(|_| false),
        }
    };
    context.retry(send).await
}
