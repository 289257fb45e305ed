//! The part of the standby that receives the administrator's request.

use std::time::Duration;

use environment::channel::oneshot;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use machine::log::codec::Codec;
use machine::{Feature, NodeId, PromotionError, PromotionReport, PromotionRequest, limits};

use super::Promoter;
use super::log_view::LogView;
use super::messages::{AttemptState, Candidacy, Outcome, StandbyState};
use super::survey::SURVEY_TIME_MAX;
use crate::limits::CLOCK_CALL_TIMEOUT;
use crate::peer::frames::Kind;

const ATTEMPTS_MAX: u32 = 4;
/// The longest pause before another attempt. It is random, so that two concurrent requests do not collide again.
const RETRY_PAUSE_MS_MAX: u64 = 1000;
/// The time limit for the candidate, which may wait for the bound on the loss and download a part of the backup.
const CANDIDACY_TIME_MAX: Duration = Duration::from_secs(3600);

impl Promoter {
    /// Promotes the standbys, or reports what that would do. The promotion continues if the caller stops waiting.
    pub async fn promote(&self, request: PromotionRequest) -> Result<PromotionReport, PromotionError> {
        let (promoter, (done, result)) = (self.clone(), oneshot::channel());
        self.environment.spawn("promotion", async move {
            done.send(promoter.coordinate(request).await).ok();
        });
        let result = result.await;
        result.unwrap_or_else(|_| Err(PromotionError::interrupted("the node is stopping")))
    }

    async fn coordinate(&self, request: PromotionRequest) -> Result<PromotionReport, PromotionError> {
        if request.reason.len() > limits::REASON_BYTES_MAX {
            let limit = limits::REASON_BYTES_MAX;
            return Err(PromotionError::refused(format!(
                "the reason exceeds the limit of {limit} bytes"
            )));
        }
        for _ in 1..ATTEMPTS_MAX {
            match self.attempt_once(&request).await {
                Err(PromotionError::Contended { .. }) => {}
                result => return result,
            }
            let pause = self.environment.chance.next_u64() % RETRY_PAUSE_MS_MAX;
            self.environment.sleep(Duration::from_millis(pause)).await;
        }
        self.attempt_once(&request).await
    }

    async fn attempt_once(&self, request: &PromotionRequest) -> Result<PromotionReport, PromotionError> {
        let view = self.log_view().await?;
        self.require_standby(&view)?;
        let surveyed = self.survey_all(&view).await;
        let name = |node: NodeId| view.catalog.node_name(node);
        if let Some(state) = surveyed.iter().find(|state| state.epoch > view.catalog.epoch()) {
            return Err(already_promoted(state.epoch));
        }
        if let Some((standby, leader)) = surveyed.iter().find_map(|state| Some((state.node, state.leader?))) {
            return Err(PromotionError::refused(format!(
                "the standby {} still hears the leader {}, which has a quorum: use `seachange standby switch`, which loses \
                 nothing",
                name(standby),
                name(leader)
            )));
        }
        let fit = surveyed.iter().filter(|state| state.unfit.is_none());
        let best = fit.max_by_key(|state| (state.rank(), state.node == self.group.node()));
        let candidate = best.map(|state| state.node);
        let candidate =
            candidate.ok_or_else(|| PromotionError::refused("no standby can take part: use `seachange recover`"))?;
        let candidacy = Candidacy {
            request: request.clone(),
            surveyed,
        };
        match self
            .call(
                candidate,
                Kind::StandbyPromote,
                candidacy.to_bytes(),
                CANDIDACY_TIME_MAX,
            )
            .await
        {
            Ok(Outcome::Done { report }) => Ok(report),
            Ok(Outcome::Failed { error }) => Err(error),
            Err(error) => {
                let reason = format!(
                    "{} has the latest log, but stopped responding ({error})",
                    name(candidate)
                );
                if request.is_dry_run {
                    Err(PromotionError::refused(reason))
                } else {
                    Err(PromotionError::interrupted(reason))
                }
            }
        }
    }

    fn require_standby(&self, view: &LogView) -> Result<(), PromotionError> {
        let (catalog, me) = (&view.catalog, self.group.node());
        let latest = catalog.cluster.standby.promotions.last();
        match latest.filter(|promoted| promoted.zones.contains(&catalog.member_attributes(me).zone)) {
            _ if catalog.has(Feature::Standbys) && catalog.is_standby(me) => Ok(()),
            Some(promoted) => Err(already_promoted(promoted.epoch)),
            None => Err(PromotionError::refused(format!(
                "{} is not a standby: send the request to a standby (--at)",
                catalog.node_name(me)
            ))),
        }
    }

    /// Returns the states of the standbys that respond. Ends early if one of them hears a leader.
    async fn survey_all(&self, view: &LogView) -> Vec<StandbyState> {
        let survey = |node: &NodeId| {
            let node = *node;
            async move {
                // A survey can take a while, so a quick call decides whether the standby is running.
                let alive = self.call::<AttemptState>(node, Kind::StandbyAttempt, Vec::new(), 2 * CLOCK_CALL_TIMEOUT);
                alive.await.ok()?;
                let state = self.call::<StandbyState>(node, Kind::StandbySurvey, Vec::new(), SURVEY_TIME_MAX);
                state.await.ok()
            }
        };
        let mut surveys: FuturesUnordered<_> = view.standbys().iter().map(survey).collect();
        let mut states = Vec::new();
        while let Some(state) = surveys.next().await {
            let is_heard = state.as_ref().is_some_and(|state| state.leader.is_some());
            states.extend(state);
            if is_heard {
                break;
            }
        }
        states
    }
}

pub(super) fn already_promoted(epoch: u64) -> PromotionError {
    PromotionError::refused(format!(
        "the standbys have already been promoted, in epoch {epoch}: `seachange status` shows the voters"
    ))
}
