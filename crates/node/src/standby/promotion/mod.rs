//! The promotion of the standbys after the loss of the voters (docs/adr/0053).
//!
//! 1. The standby that receives the request surveys the others, and passes the request to the one with the latest log.
//! 2. That candidate collects promises for a new era. A standby that has promised refuses the old voters.
//! 3. It appends the backup's newer entries, the promotion and the new membership to its own log.
//! 4. An ordinary election commits them, with a majority of the standbys.
//!
//! A promise is released if its candidate has given up without writing anything.

mod backup;
mod candidate;
mod coordinator;
mod lockout;
mod log_view;
pub(crate) mod messages;
mod plan;
mod promise;
mod report;
mod survey;

use std::sync::Arc;

use environment::Environment;
use machine::log::codec::Codec;
use machine::standby::{Era, Supersession};
use machine::{NodeId, PromotionError};
use parking_lot::Mutex;
use store::log::Log;
use store::streams::StreamReader;

use self::messages::Outcome;
use crate::backup::Bucket;
use crate::peer::dismissal::Dismissed;
use crate::peer::frames::{CallFailure, Kind};
use crate::raft::{EraFence, Group};
use crate::state::applied_state::AppliedState;
use crate::storage::maintenance::Maintenance;

/// A node's part in promotions. Clones share the running attempt.
#[derive(Clone)]
pub struct Promoter {
    pub environment: Environment,
    pub group: Group,
    pub fence: EraFence,
    pub log: Log,
    pub streams: StreamReader,
    pub applied_state: Arc<AppliedState>,
    pub maintenance: Maintenance,
    /// The destination of the continuous backup, if this node has one.
    pub bucket: Option<Bucket>,
    /// The era for which this node is a candidate.
    pub attempt: Arc<Mutex<Option<Era>>>,
}

impl Promoter {
    /// Handles one of the peer calls that concern promotions.
    pub async fn handle_call(&self, kind: Kind, body: &[u8]) -> Result<Vec<u8>, CallFailure> {
        match kind {
            Kind::StandbySurvey => Ok(self.survey().await.map_err(CallFailure::new)?.to_bytes()),
            Kind::StandbyPromise => Ok(self.promise(decode(body)?).await.map_err(CallFailure::new)?.to_bytes()),
            Kind::StandbyAttempt => Ok(self.attempt_state().to_bytes()),
            Kind::StandbyPromote => Ok(Outcome::from(self.run_candidacy(decode(body)?).await).to_bytes()),
            Kind::Superseded => self.accept_notice(decode(body)?).map(|()| Vec::new()),
            _ => Err(CallFailure::new("not a call of a promotion")),
        }
    }

    fn accept_notice(&self, notice: Supersession) -> Result<(), CallFailure> {
        if notice.node != self.group.node() || !Dismissed::superseded(notice.clone()).binds(self.fence.era()) {
            return Err(CallFailure::new("the notice does not concern this node"));
        }
        self.maintenance.lifecycle().superseded(&notice);
        Ok(())
    }

    /// Calls a standby, which may be this node.
    async fn call<T: Codec>(
        &self,
        node: NodeId,
        kind: Kind,
        body: Vec<u8>,
        limit: std::time::Duration,
    ) -> Result<T, CallFailure> {
        let response = if node == self.group.node() {
            let handled: environment::BoxFuture<'_, _> = self.handle_own_call(kind, &body);
            let handled = environment::timeout(&self.environment, limit, handled).await;
            handled
                .map_err(|_| CallFailure::new("it did not respond in time"))??
                .into()
        } else {
            let caller = self.group.caller(node);
            caller.call(kind, body, limit).await.map_err(CallFailure::new)?
        };
        decode(&response)
    }

    /// Boxes the handler, which can itself make calls.
    fn handle_own_call<'a>(
        &'a self,
        kind: Kind,
        body: &'a [u8],
    ) -> environment::BoxFuture<'a, Result<Vec<u8>, CallFailure>> {
        Box::pin(self.handle_call(kind, body))
    }
}

fn decode<T: Codec>(bytes: &[u8]) -> Result<T, CallFailure> {
    T::from_bytes(bytes).map_err(CallFailure::new)
}

fn refused(error: impl std::fmt::Display) -> PromotionError {
    PromotionError::refused(error.to_string())
}
