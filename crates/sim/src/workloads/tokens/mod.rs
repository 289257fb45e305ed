//! An administrator creates and revokes tokens, and grants and withdraws a role. As soon as a change is acknowledged,
//! and before lagging nodes have applied it, the workload tests it by sending requests (probes) to random nodes.
//!
//! The workload makes the cluster require credentials, after it has granted `anonymous` the roles that the other clients need. It
//! cannot do so if the script has two clusters, because a takeover then needs an administrator's token. Such runs check only that
//! valid tokens are accepted.

mod duplicates;

use client::wire::{BATCH_MEDIA_TYPE, BatchAnswer, Code, TokenMade};
use client::{Error, HttpRequest, HttpResponse};
use credentials::TokenText;
use futures::future::try_join;
use serde_json::json;

use super::context::{Context, ensure, post_json, put_json};
use crate::oracles::watch::Finding;

const ADMINISTRATOR: &str = "administrator";
/// The role that permits a probe.
const ROLE: &str = "prober";
/// The role that permits writes to one collection.
const COLLECTION_ROLE: &str = "collection-writer";
/// The row that probes read and write. The `bench` application takes keys of 16 bytes.
const PROBE_KEY: &str = "token-probe-0000";
/// The number of probes after each change.
const PROBES: usize = 2;

const VALID_TOKENS: &str = "valid tokens are accepted";
const REVOKED_TOKENS: &str = "revoked tokens are rejected";
const ROLES: &str = "role changes take effect everywhere";
const COLLECTIONS: &str = "write grants cover only their collection";

pub(super) async fn run(context: &Context) -> Result<(), Finding> {
    let administrator = Administrator::bootstrap(context).await?;
    let tokens = exercise_until_stopped(&administrator);
    try_join(tokens, duplicates::run(&administrator)).await.map(drop)
}

/// Creates the first administrator, and returns its token.
pub(super) async fn bootstrap(context: &Context) -> Result<String, Finding> {
    Ok(Administrator::bootstrap(context).await?.secret)
}

async fn exercise_until_stopped(administrator: &Administrator<'_>) -> Result<(), Finding> {
    let context = administrator.context;
    // Tokens that no longer change. Probing them later covers restarts, snapshots and takeovers.
    let mut settled: Vec<Token> = Vec::new();
    while !context.should_stop() {
        settled.push(administrator.exercise_token().await?);
        let token = context.pick(&settled);
        administrator.probe(&token).await?;
        administrator.probe_collections(&token).await?;
    }
    Ok(())
}

/// The access that a token gives, according to the changes that were acknowledged.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Access {
    Granted,
    #[default]
    Denied,
    Revoked,
}

impl Access {
    /// Checks the result of a probe: `None` if it was served, otherwise the code that rejected it.
    fn violated_by(self, rejection: Option<Code>, is_enforced: bool) -> Option<&'static str> {
        match (self, rejection) {
            (Access::Granted | Access::Denied, Some(Code::Unauthenticated)) => Some(VALID_TOKENS),
            (Access::Granted, Some(_)) => Some(ROLES),
            (Access::Denied, None) => is_enforced.then_some(ROLES),
            (Access::Revoked, None) => is_enforced.then_some(REVOKED_TOKENS),
            (Access::Granted, None) | (Access::Denied | Access::Revoked, Some(_)) => None,
        }
    }
}

#[derive(Clone, Default)]
struct Token {
    id: String,
    secret: String,
    principal: String,
    access: Access,
}

struct Administrator<'c> {
    context: &'c Context,
    secret: String,
    /// Whether the cluster requires credentials.
    is_enforced: bool,
}

impl<'c> Administrator<'c> {
    async fn bootstrap(context: &'c Context) -> Result<Self, Finding> {
        // The `admin` role is granted in a separate request. Otherwise, if this response were lost, the only
        // administrator's token would be lost with it.
        let create = create_token(ADMINISTRATOR, &[]);
        let created = context.retry(|| async { as_owner(context, &create).await?.json::<TokenMade>() });
        let administrator = Administrator {
            context,
            secret: created.await.token,
            is_enforced: context.successor.is_none(),
        };
        let grant = HttpRequest::put(holder_path("admin", ADMINISTRATOR), "");
        let grants = json!({"grants": ["send bench put", "read bench values"]});
        let define = with_token(&put_json(format!("/v1/roles/{ROLE}"), &grants), &administrator.secret);
        // The data directory's owner loses its rights once the grant is applied, so only a request with the new token
        // can confirm the grant.
        let confirmed = context.retry(|| async {
            as_owner(context, &grant).await.ok();
            context.send(&define).await
        });
        confirmed.await;
        if administrator.is_enforced {
            for role in ["author", "operator"] {
                let grant = HttpRequest::put(holder_path(role, machine::ANONYMOUS), "");
                administrator.change(&grant).await?;
            }
            let require = put_json("/v1/access", &json!({"required": true}));
            administrator.change(&require).await?;
        }
        Ok(administrator)
    }

    /// Creates a token, grants or withdraws its role, and usually revokes it. A principal's role changes only once, so a request
    /// that timed out and is applied late cannot undo a later one.
    async fn exercise_token(&self) -> Result<Token, Finding> {
        let has_role = self.context.below(2) == 0;
        let mut token = self.create(if has_role { &[ROLE] } else { &[] }).await?;
        self.probe(&token).await?;
        let path = holder_path(ROLE, &token.principal);
        let (request, access) = if has_role {
            (HttpRequest::delete(path), Access::Denied)
        } else {
            (HttpRequest::put(path, ""), Access::Granted)
        };
        self.change(&request).await?;
        token.access = access;
        self.probe(&token).await?;
        if self.context.below(4) > 0 {
            let revoke = HttpRequest::delete(format!("/v1/tokens/{}", token.id));
            self.change(&revoke).await?;
            token.access = Access::Revoked;
            self.probe(&token).await?;
        }
        Ok(token)
    }

    async fn create(&self, roles: &[&str]) -> Result<Token, Finding> {
        let has_role = roles.contains(&ROLE);
        loop {
            // Each attempt has its own principal, because an attempt that is applied late would grant the role again.
            let principal = format!("user-{:x}", self.context.below(u64::MAX));
            let response = self.attempt(&create_token(&principal, roles)).await?;
            if let Ok(created) = response.and_then(|response| response.json::<TokenMade>()) {
                return Ok(Token {
                    id: created.id,
                    secret: created.token,
                    principal,
                    access: if has_role { Access::Granted } else { Access::Denied },
                });
            }
        }
    }

    /// Repeats a change until it is known to have been applied.
    async fn change(&self, request: &HttpRequest) -> Result<(), Finding> {
        loop {
            match self.attempt(request).await? {
                Ok(_) => return Ok(()),
                // An earlier attempt has removed the token or the role.
                Err(error) if request.method == "DELETE" && error.code() == Code::ChangeRefused => return Ok(()),
                Err(_) => {}
            }
        }
    }

    /// Sends a request with the administrator's token, which must be accepted.
    async fn attempt(&self, request: &HttpRequest) -> Result<Result<HttpResponse, Error>, Finding> {
        self.context.pause().await;
        let response = self.context.send(&with_token(request, &self.secret)).await;
        if let Err(error) = &response {
            ensure(rejection(error).is_none(), VALID_TOKENS, || {
                format!("the administrator's {} {}: {error}", request.method, request.path)
            })?;
            self.context.record_error(error);
        }
        Ok(response)
    }

    /// Returns the nodes of the cluster that issued a token. A cluster that has handed over rejects its successor's tokens.
    fn issuer(&self, token: &Token) -> &[String] {
        let cluster = |secret: &str| TokenText::read(secret).map(|text| text.cluster);
        if cluster(&token.secret) == cluster(&self.secret) {
            &self.context.target.addresses
        } else {
            &self.context.target.successor
        }
    }

    /// Checks that a token's per-collection grant covers that collection and no other. It uses a batch, whose commands
    /// are authorized only when they are applied. The collections do not exist, so a permitted write fails with a
    /// different code.
    async fn probe_collections(&self, token: &Token) -> Result<(), Finding> {
        if !self.is_enforced || token.access == Access::Revoked {
            return Ok(());
        }
        let grants = json!({"grants": ["send documents write.granted"]});
        let define = put_json(format!("/v1/roles/{COLLECTION_ROLE}"), &grants);
        let grant = HttpRequest::put(holder_path(COLLECTION_ROLE, &token.principal), "");
        // The role is rejected below level 3.
        if self.attempt(&define).await?.is_err() || self.attempt(&grant).await?.is_err() {
            return Ok(());
        }
        let lines = ["granted", "other"].map(|collection| {
            let write = json!({"collection": collection, "how": "delete", "id": "probe"});
            json!({"command": "write", "payload": {"writes": [write]}}).to_string()
        });
        let request = HttpRequest::post("/v1/apps/documents/commands", lines.join("\n"));
        let request = with_token(&request.header("content-type", BATCH_MEDIA_TYPE), &token.secret);
        let Ok(response) = self.context.send(&request).await else {
            return Ok(());
        };
        let responses = serde_json::Deserializer::from_slice(&response.body).into_iter::<BatchAnswer>();
        let applied = |answer: &BatchAnswer| answer.index.is_some() && answer.code != Some(Code::EntrySkipped);
        for answer in responses.flatten().filter(applied) {
            let is_denied = answer.code == Some(Code::PermissionDenied);
            ensure(is_denied == (answer.line == 2), COLLECTIONS, || format!("{answer:?}"))?;
        }
        Ok(())
    }

    /// Sends commands and linearizable reads with a token, and checks each response.
    async fn probe(&self, token: &Token) -> Result<(), Finding> {
        for _ in 0..PROBES {
            let request = match self.context.below(2) {
                0 => HttpRequest::post("/v1/apps/bench/commands/put", format!("{PROBE_KEY}0")),
                _ => HttpRequest::get(format!("/v1/apps/bench/tables/values/rows/{PROBE_KEY}")),
            };
            let request = request.header("content-type", "application/octet-stream");
            let node = self.context.pick(self.issuer(token));
            let rejected = match self.context.send_to(&node, &with_token(&request, &token.secret)).await {
                Ok(_) => None,
                Err(error) if error.code() == Code::RowNotFound => None,
                Err(error) if rejection(&error).is_some() => rejection(&error),
                Err(error) => {
                    self.context.record_error(error);
                    continue;
                }
            };
            if let Some(invariant) = token.access.violated_by(rejected, self.is_enforced) {
                let (id, access, result) = (&token.id, token.access, rejected.map_or("success", Code::name));
                let observed = format!(
                    "token {id} is {access:?}; {node} answered {} with {result}",
                    request.path
                );
                return Err((invariant, observed));
            }
            self.context.complete();
        }
        Ok(())
    }
}

/// Returns the error's code if it rejects the caller's credentials or rights.
fn rejection(error: &Error) -> Option<Code> {
    Some(error.code()).filter(|code| matches!(code, Code::Unauthenticated | Code::PermissionDenied))
}

async fn as_owner(context: &Context, request: &HttpRequest) -> Result<HttpResponse, Error> {
    let (address, secret) = context.pick(&context.target.owners);
    let credentials = format!("Seachange-Owner {secret}");
    let request = request.clone().header("authorization", credentials);
    context.send_to(&address, &request).await
}

pub(super) fn with_token(request: &HttpRequest, secret: &str) -> HttpRequest {
    request.clone().header("authorization", format!("Bearer {secret}"))
}

fn create_token(principal: &str, roles: &[&str]) -> HttpRequest {
    post_json("/v1/tokens", &json!({"principal": principal, "roles": roles}))
}

fn holder_path(role: &str, principal: &str) -> String {
    format!("/v1/roles/{role}/holders/{principal}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wrong_probe_results_are_reported() {
        let results = [None, Some(Code::PermissionDenied), Some(Code::Unauthenticated)];
        let check = |access: Access| results.map(|result| access.violated_by(result, true));
        assert_eq!(check(Access::Granted), [None, Some(ROLES), Some(VALID_TOKENS)]);
        assert_eq!(check(Access::Denied), [Some(ROLES), None, Some(VALID_TOKENS)]);
        assert_eq!(check(Access::Revoked), [Some(REVOKED_TOKENS), None, None]);
    }
}
