//! `/v1/tokens`: the tokens with which clients authenticate.

use axum::Json;
use axum::extract::Request;
use client::wire::{AccessChanged, Code, TokenList, TokenMade, TokenRecord, TokenRequest};
use credentials::{TokenText, scram};
use machine::{Body, ChangeAccess, Digest, ScramKeys, TimeMs, TokenId};

use super::access::change;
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
    let keys = scram::Keys::of(&input.principal, &token.reveal());
    let add = ChangeAccess::AddToken {
        scram: ScramKeys {
            stored: Digest(keys.stored),
            server: Digest(keys.server),
        },
        principal: input.principal,
        hash,
        expires: input.expires_at_ms.map(TimeMs),
        roles: input.roles.into_iter().collect(),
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
#[utoipa::path(
    delete, path = "/v1/tokens/{token}", tag = "access", operation_id = "revoke_token",
    params(("token" = String, Path, description = "The token's id, as listed by `GET /v1/tokens`.", example = "0123456789abcdef")),
    responses((status = 200, description = "The log entry that revoked the token.", body = AccessChanged), ControlProblems),
)]
pub(crate) async fn revoke(
    api: Api,
    UrlPath(token): UrlPath<String>,
    request: Request,
) -> Result<Written<AccessChanged>, ApiError> {
    let request = api.buffer(request, "this body").await?;
    let unknown = || {
        let message = format!(
            "{token:?} is not a token id: `seachange token list` or `GET /v1/tokens` lists them; nothing was done"
        );
        ApiError::new(Code::ChangeRefused, message)
    };
    let token = TokenId::read(&token).ok_or_else(unknown)?;
    change(&api, request, ChangeAccess::RevokeToken { token }).await
}
