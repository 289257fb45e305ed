//! Catching up with the log before a client is rejected. A lagging or newly started node may lack the newest tokens and
//! grants, and clients treat a rejection as final. The node therefore catches up before it rejects a client that
//! presented credentials.

use client::wire::Code;
use credentials::TokenText;
use environment::timeout;
use machine::{Action, Digest, Serving};

use super::{AuthenticatedClient, Authenticator, known_token};
use crate::codes::ApiError;
use crate::limits::CATCH_UP_TIME_MAX;

impl Authenticator {
    /// Catches up with the log if `token` is a cluster token that this node does not know. For a JWT with an unknown
    /// key, downloads the identity provider's keys instead.
    ///
    /// # Errors
    /// Returns `unavailable` if the node cannot catch up in time.
    pub async fn catch_up_for_token(&self, token: Option<&str>) -> Result<(), ApiError> {
        self.fetch_key_for(token).await?;
        match token.and_then(|text| TokenText::read(text.trim())) {
            Some(token) if known_token(&self.cluster.catalog(), Digest(token.hash())).is_none() => {
                self.catch_up().await
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Catches up with the log if an authenticated client lacks the permission in this node's state.
    ///
    /// # Errors
    /// Returns `unavailable` if the node cannot catch up in time.
    pub async fn catch_up_for_right(
        &self,
        client: &AuthenticatedClient,
        permission: &Action<'_>,
    ) -> Result<(), ApiError> {
        match &client.principal.caller {
            Some(caller) if !self.cluster.catalog().allows(Some(caller), permission) => self.catch_up().await,
            Some(_) | None => Ok(()),
        }
    }

    async fn catch_up(&self) -> Result<(), ApiError> {
        let caught_up = async {
            let fresh = self.cluster.fresh().await;
            // A cluster that is taking over copies the source's tokens and roles just before it starts to serve, so
            // wait for the takeover to be decided.
            if matches!(
                self.cluster.catalog().cluster.service.serving,
                Serving::TakingOver { .. }
            ) {
                self.cluster.decided().await;
            }
            fresh
        };
        match timeout(&self.environment, CATCH_UP_TIME_MAX, caught_up).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(_)) | Err(_) => Err(ApiError::new(
                Code::Unavailable,
                "cannot verify the credentials: this node is lagging or has no leader, so its tokens and roles may be \
                 out of date; the request had no effect, and can be retried on this node or another",
            )),
        }
    }
}
