use serde::{Deserialize, Serialize};

/// The response to `GET /v1/access`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct AccessInfo {
    /// The log index that the response reflects.
    pub index: u64,
    /// Whether credentials are required. If so, a client without credentials has only the roles of the principal
    /// `anonymous`. If not, every client has every permission.
    pub required: bool,
    /// The caller's principal.
    pub you: String,
    /// The groups to which the caller belongs.
    pub groups: Vec<String>,
}

/// The request body of `PUT /v1/access`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct AccessRequest {
    /// Whether to require credentials.
    pub required: bool,
}

/// The response to a request that changes access control.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct AccessChanged {
    /// The log index at which the change takes effect.
    pub index: u64,
}

/// The response to `POST /v1/access/recover`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct AccessRecovery {
    /// The index of the log entry that records the request.
    pub index: u64,
    /// The number of owners of voters' data directories who have requested recovery within the last hour.
    pub said: usize,
    /// The number of owners who must request recovery.
    pub needed: usize,
    /// Whether the owner of a member can now create an administrator.
    pub recovered: bool,
}

/// The query string of `GET /v1/access/check`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::IntoParams))]
#[cfg_attr(feature = "openapi", into_params(parameter_in = Query))]
pub struct AccessCheckParameters {
    /// The principal to check.
    pub principal: String,
    /// The permission to check, written as a grant.
    #[cfg_attr(feature = "openapi", param(example = "send ledger transfer"))]
    pub right: String,
    /// A comma-separated list of the groups that the principal's certificate or identity provider would assert.
    pub groups: Option<String>,
}

/// The response to `GET /v1/access/check`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct AccessCheck {
    /// The log index that the response reflects.
    pub index: u64,
    /// Whether the principal has the permission when credentials are required.
    pub allowed: bool,
    /// The role that provides the permission.
    pub role: Option<String>,
    /// The role's matching grant.
    pub grant: Option<String>,
    /// The holder of the role: the principal, or `group:NAME`.
    pub holder: Option<String>,
}

/// The response to `GET /v1/access/allowed`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct AccessAllowed {
    /// Whether the caller has the permission, or credentials are not required.
    pub allowed: bool,
}

impl AccessAllowed {
    /// Returns a response.
    #[must_use]
    pub fn new(allowed: bool) -> AccessAllowed {
        AccessAllowed { allowed }
    }
}

/// The response to `GET /v1/access/refused`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct RefusedList {
    /// The rejected requests, most recent first.
    pub refused: Vec<RefusedRecord>,
}

/// A request that this node rejected, or would reject if credentials were required.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct RefusedRecord {
    /// The caller's principal. It is empty if the credentials were invalid.
    pub principal: String,
    /// The host from which the request came.
    pub from: String,
    /// The required permission, or the reason why the credentials were invalid.
    pub what: String,
    /// `true` if the request was rejected, and `false` if it only would have been.
    pub refused: bool,
    /// The number of recorded occurrences.
    pub count: u64,
    /// The time of the last occurrence, in milliseconds since the Unix epoch.
    pub last_ms: u64,
}

/// The response to `GET /v1/roles`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct RoleList {
    /// The log index that the response reflects.
    pub index: u64,
    /// The roles, starting with the built-in ones.
    pub roles: Vec<RoleRecord>,
}

/// A role: a named set of grants.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct RoleRecord {
    /// The role's name.
    pub name: String,
    /// Whether the role is built in, and therefore the same in every cluster.
    pub built_in: bool,
    /// The role's grants, such as `send ledger transfer` or `follow ledger.*`.
    pub grants: Vec<String>,
    /// The role's holders: principals, and groups as `group:NAME`.
    pub holders: Vec<String>,
}

/// The request body of `PUT /v1/roles/{role}`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct RoleRequest {
    /// The role's grants.
    pub grants: Vec<String>,
}

/// The response to `GET /v1/tokens`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct TokenList {
    /// The log index that the response reflects.
    pub index: u64,
    /// The tokens, ordered by principal.
    pub tokens: Vec<TokenRecord>,
}

/// The metadata of a token. The cluster does not store the token itself.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct TokenRecord {
    /// The token's id, which is not part of its secret.
    pub id: String,
    /// The principal that the token authenticates.
    pub principal: String,
    /// The creation time, in milliseconds since the Unix epoch.
    pub made_ms: u64,
    /// The expiry time, in milliseconds since the Unix epoch.
    pub expires_at_ms: Option<u64>,
}

/// The request body of `POST /v1/tokens`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct TokenRequest {
    /// The principal that the token will authenticate.
    pub principal: String,
    /// Roles to grant to the principal, in addition to those that it already has.
    #[serde(default)]
    pub roles: Vec<String>,
    /// The expiry time, in milliseconds since the Unix epoch. If omitted, the token never expires.
    #[serde(default)]
    pub expires_at_ms: Option<u64>,
}

/// The response to `POST /v1/tokens`.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(as = TokenMade))]
pub struct TokenCreated {
    /// The log index from which the token is valid.
    pub index: u64,
    /// The token. It cannot be retrieved again.
    pub token: String,
    /// The token's id.
    pub id: String,
}

/// Omits the token, so that it cannot be logged by accident.
impl std::fmt::Debug for TokenCreated {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("TokenMade")
            .field("id", &self.id)
            .finish_non_exhaustive()
    }
}
