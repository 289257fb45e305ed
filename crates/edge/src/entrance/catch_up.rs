//! A node that lags, or has just started, does not know the newest tokens and rights. Clients take a refusal as final, so the node
//! catches up before it refuses somebody who says who it is.

use client::wire::Code;
use credentials::TokenText;
use environment::timeout;
use machine::{Serving, Wish};

use super::{Doorkeeper, Guest, known_token};
use crate::codes::Refusal;
use crate::limits::CATCH_UP_TIME_MAX;

impl Doorkeeper {
    /// Catches up if that is a token of a cluster, and unknown here.
    ///
    /// # Errors
    /// This node cannot catch up now.
    pub async fn catch_up_for_token(&self, token: Option<&str>) -> Result<(), Refusal> {
        match token.and_then(|text| TokenText::read(text.trim())) {
            Some(token) if known_token(&self.cluster.catalog(), &token).is_none() => self.catch_up().await,
            Some(_) | None => Ok(()),
        }
    }

    /// Catches up if somebody with credentials lacks that right here.
    ///
    /// # Errors
    /// This node cannot catch up now.
    pub async fn catch_up_for_right(&self, guest: &Guest, wish: &Wish<'_>) -> Result<(), Refusal> {
        match &guest.asker.caller {
            Some(caller) if !self.cluster.catalog().allows(Some(caller), wish) => self.catch_up().await,
            Some(_) | None => Ok(()),
        }
    }

    async fn catch_up(&self) -> Result<(), Refusal> {
        let caught_up = async {
            let fresh = self.cluster.fresh().await;
            // A cluster that takes over adopts the other one's tokens and roles just before it opens.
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
            Ok(Err(_)) | Err(_) => Err(Refusal::new(
                Code::Unavailable,
                "as far as this node knows, these credentials are not good for that, but it is behind or has no leader; nothing was \
                 done: send it again, or to another node",
            )),
        }
    }
}
