//! `/v1/tokens`: the tokens with which clients authenticate.

use axum::Json;
use axum::extract::Request;
use client::wire::{AccessOutcome, Code, TokenList, TokenMade, TokenRecord, TokenRequest};
use credentials::{TokenText, scram};
use machine::{Body, ChangeAccess, Digest, Feature, ScramKeys, ScramSha512Keys, TimeMs, TokenId};

use super::propagation::{self, CredentialChange};
use crate::codes::ApiError;
use crate::http::error_sets::{CatalogProblems, ControlProblems};
use crate::http::extract::UrlPath;
use crate::service::{Api, Written};

/// List tokens
///
/// Returns metadata only, because the cluster stores just a hash of each token.
#[utoipa::path(
    get, path = "/v1/tokens", tag = "access", operation_id = "list_tokens",
    responses((status = 200, description = "The tokens, sorted by principal.", body = TokenList), CatalogProblems),
)]
pub(crate) async fn list(api: Api) -> Result<Json<TokenList>, ApiError> {
    let (index, catalog) = api.fresh_catalog().await?;
    let tokens = catalog.cluster.access.tokens.iter().map(|(id, token)| TokenRecord {
        id: id.to_string(),
        principal: token.principal.clone(),
        made_ms: token.created.0,
        expires_at_ms: token.expires.map(|expires| expires.0),
    });
    let mut tokens: Vec<TokenRecord> = tokens.collect();
    tokens.sort_by(|a, b| (&a.principal, a.made_ms).cmp(&(&b.principal, b.made_ms)));
    Ok(Json(TokenList { index: index.0, tokens }))
}

/// Create a token
///
/// The token appears only in this response, and cannot be retrieved later. Send it as `Authorization: Bearer TOKEN`.
#[utoipa::path(
    post, path = "/v1/tokens", tag = "access", operation_id = "make_token",
    request_body(content = TokenRequest, description = "The token's principal, roles and expiry time.", example = json!({"principal": "ada", "roles": ["client"]})),
    responses((status = 200, description = "The token.", body = TokenMade), ControlProblems),
)]
pub(crate) async fn create(api: Api, request: Request) -> Result<Written<TokenMade>, ApiError> {
    let request = api.buffer_json(request, "this body").await?;
    let input: TokenRequest = request.parse_json("{\"principal\", \"roles\", \"expires_at_ms\"}")?;
    let token = TokenText::make(api.cluster.status().cluster.0, &*api.environment.chance);
    let hash = Digest(token.hash());
    let [sha256, sha512] = [scram::Mechanism::Sha256, scram::Mechanism::Sha512]
        .map(|mechanism| scram::Keys::of(mechanism, &input.principal, &token.reveal()));
    let scram = ScramKeys {
        stored: Digest(sha256.stored.try_into().unwrap_or_default()),
        server: Digest(sha256.server.try_into().unwrap_or_default()),
    };
    let (principal, expires) = (input.principal, input.expires_at_ms.map(TimeMs));
    let roles = input.roles.into_iter().collect();
    let add = if api.cluster.catalog().has(Feature::ScramSha512) {
        let scram_sha512 = ScramSha512Keys {
            stored: sha512.stored.into(),
            server: sha512.server.into(),
        };
        ChangeAccess::AddTokenWithSha512 {
            principal,
            hash,
            expires,
            roles,
            scram,
            scram_sha512,
        }
    } else {
        ChangeAccess::AddToken {
            principal,
            hash,
            expires,
            roles,
            scram,
        }
    };
    let response = |index: machine::Index| TokenMade {
        index: index.0,
        token: token.reveal(),
        id: TokenId::of(&hash).to_string(),
    };
    api.commit(request, Body::ChangeAccess(add), true, response).await
}

/// Revoke a token
///
/// All nodes reject the token from then on, and pending requests that were authenticated with it are not applied.
///
/// The request also applies to the other cluster of a migration, unless it has the header `Seachange-Here`. Check
/// `clusters` in the response for a cluster that did not apply it.
#[utoipa::path(
    delete, path = "/v1/tokens/{token}", tag = "access", operation_id = "revoke_token",
    params(("token" = String, Path, description = "The token's id, as listed by `GET /v1/tokens`.", example = "0123456789abcdef")),
    responses((status = 200, description = "The log entry that revoked the token.", body = AccessOutcome), ControlProblems),
)]
pub(crate) async fn revoke(
    api: Api,
    UrlPath(token): UrlPath<String>,
    request: Request,
) -> Result<Written<AccessOutcome>, ApiError> {
    let request = api.buffer(request, "this body").await?;
    let unknown = || {
        let message = format!(
            "{token:?} is not a token id: `seachange token list` or `GET /v1/tokens` lists them; nothing was done"
        );
        ApiError::new(Code::ChangeRefused, message)
    };
    let token = TokenId::read(&token).ok_or_else(unknown)?;
    let outcome = propagation::apply(&api, request, CredentialChange::RevokeToken(token)).await?;
    Ok(Written::Applied(machine::Index(outcome.index), outcome))
}
