//! Access control: roles, tokens and TLS settings.

use super::Admin;
use crate::Error;
use crate::http::{HttpRequest, escape, query_string};
use crate::wire::{
    AccessChanged, AccessCheck, AccessCheckParameters, AccessInfo, AccessOutcome, AccessRecovery, AccessRequest,
    Planned, RefusedList, RoleList, RoleRequest, TlsInfo, TlsRequest, TokenCreated, TokenList, TokenRequest,
};

impl Admin {
    /// Returns this client's identity as the cluster sees it, and whether access control is enforced.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn access(&self) -> Result<AccessInfo, Error> {
        self.http.get_json("/v1/access").await
    }

    /// Enables or disables the requirement for credentials.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn require_credentials(&self, required: bool) -> Result<AccessChanged, Error> {
        let request = HttpRequest::put("/v1/access", "").json(&AccessRequest { required })?;
        self.http.call(request).await
    }

    /// Checks whether a principal has a permission, and returns the reason.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn check_access(&self, parameters: &AccessCheckParameters) -> Result<AccessCheck, Error> {
        let query = query_string(&[
            ("principal", Some(parameters.principal.clone())),
            ("right", Some(parameters.right.clone())),
            ("groups", parameters.groups.clone()),
        ]);
        self.http.get_json(&format!("/v1/access/check{query}")).await
    }

    /// Lists the clients that the responding node rejected, or would reject if credentials were required.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn rejected_clients(&self) -> Result<RefusedList, Error> {
        self.http.get_json("/v1/access/refused").await
    }

    /// Starts the recovery from lost administrator credentials. `secret` is the secret in the data directory of the
    /// node that receives the request.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn recover_access(&self, secret: &str) -> Result<AccessRecovery, Error> {
        let request = HttpRequest::post("/v1/access/recover", "");
        let request = request.header("authorization", format!("Seachange-Owner {secret}"));
        self.http.call(request).await
    }

    /// Lists all roles, with their grants and holders.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn roles(&self) -> Result<RoleList, Error> {
        self.http.get_json("/v1/roles").await
    }

    /// Creates or updates a role.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn set_role(&self, role: &str, grants: Vec<String>) -> Result<AccessChanged, Error> {
        let request = HttpRequest::put(format!("/v1/roles/{}", escape(role)), "");
        self.http.call(request.json(&RoleRequest { grants })?).await
    }

    /// Deletes a role. Its holders lose its grants.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn remove_role(&self, role: &str) -> Result<AccessChanged, Error> {
        let request = HttpRequest::delete(format!("/v1/roles/{}", escape(role)));
        self.http.call(request).await
    }

    /// Grants a role to a principal or to `group:NAME` if `is_granted` is true, and revokes it otherwise.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn assign_role(&self, role: &str, holder: &str, is_granted: bool) -> Result<AccessChanged, Error> {
        let path = format!("/v1/roles/{}/holders/{}", escape(role), escape(holder));
        let request = if is_granted {
            HttpRequest::put(path, "")
        } else {
            HttpRequest::delete(path)
        };
        self.http.call(request).await
    }

    /// Lists all tokens. The cluster does not know their secrets.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn tokens(&self) -> Result<TokenList, Error> {
        self.http.get_json("/v1/tokens").await
    }

    /// Creates a token. The response contains its secret, which cannot be retrieved again.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn create_token(&self, parameters: &TokenRequest) -> Result<TokenCreated, Error> {
        self.http.post_json("/v1/tokens", parameters).await
    }

    /// Revokes the token with the given id. During a migration, the cluster that does not serve may still accept it:
    /// use [`Admin::revoke_token_with_outcome`] to check.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn revoke_token(&self, id: &str) -> Result<AccessChanged, Error> {
        let index = self.revoke_token_with_outcome(id).await?.index;
        Ok(AccessChanged { index })
    }

    /// Like [`Admin::revoke_token`], but also returns the result in each cluster of a migration.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn revoke_token_with_outcome(&self, id: &str) -> Result<AccessOutcome, Error> {
        let request = HttpRequest::delete(format!("/v1/tokens/{}", escape(id)));
        self.http.call(request).await
    }

    /// Returns the cluster's TLS settings and the responding node's certificates.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn tls(&self) -> Result<TlsInfo, Error> {
        self.http.get_json("/v1/tls").await
    }

    /// Plans a change of the TLS settings, and returns the id of the change.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn plan_tls(&self, parameters: &TlsRequest) -> Result<Planned, Error> {
        self.http.post_json("/v1/tls", parameters).await
    }
}
