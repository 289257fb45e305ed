//! After a handover, plans the migration that copies the topics back from the successor.

use client::wire::Code;
use environment::Instant;
use machine::migration::model::topics::TopicPageRequest;
use machine::migration::topics::TopicMigrationOptions;
use machine::{Body, Catalog, ChangeId, Commands, Decision, Feature, Fence, Index};
use tracing::{info, warn};

use super::read_page;
use crate::background::StateWatch;
use crate::limits::MIGRATION_RETRY_PAUSE;
use crate::migration::Error;
use crate::migration::remote::observer;
use crate::migration::rollback::require_handed_over;

#[derive(Default)]
pub(super) struct Planner {
    /// The fence and the takeover of the last handover that needs no further attempt.
    settled: Option<(Index, ChangeId)>,
    /// The earliest time of the next attempt.
    due: Instant,
    logged: String,
}

impl Planner {
    /// Returns whether it is still unknown if the current handover needs a reverse migration.
    pub fn is_pending(&self, catalog: &Catalog) -> bool {
        let fence = catalog.cluster.service.successor();
        catalog.has(Feature::VerifiedMigrations)
            && catalog.awaits_reverse_topics()
            && fence.is_some_and(|fence| self.settled != Some((fence.index, fence.change)))
    }

    pub async fn plan(&mut self, watch: &StateWatch, commands: &dyn Commands) {
        let catalog = watch.catalog();
        let fence = catalog.cluster.service.successor();
        let Some(fence) = fence.filter(|_| self.is_pending(&catalog) && self.due <= watch.now()) else {
            return;
        };
        match attempt(watch, commands, &catalog, fence).await {
            Ok(true) => self.settled = Some((fence.index, fence.change)),
            Ok(false) => {}
            Err(error) => {
                let reason = error.to_string();
                if reason != self.logged {
                    info!(reason, "cannot read the topics of the successor cluster yet; retrying");
                }
                (self.logged, self.due) = (reason, watch.now() + MIGRATION_RETRY_PAUSE);
            }
        }
    }
}

/// Plans the reverse migration if the successor has taken over the topics. Returns `false` if it does not serve yet.
async fn attempt(watch: &StateWatch, commands: &dyn Commands, catalog: &Catalog, fence: &Fence) -> Result<bool, Error> {
    let successor = observer(&watch.environment, &fence.addresses)?;
    let page = match read_page(&successor, &TopicPageRequest::default(), catalog).await {
        // Release 0.2.0 does not migrate topics.
        Err(Error::Remote(error)) if error.code() == Code::NotFound => return Ok(true),
        page => page?,
    };
    let Some(switch) = catalog.reversible_switch(&page) else {
        return Ok(!page.is_taking_over);
    };
    let options = TopicMigrationOptions {
        from: fence.addresses.clone(),
        follow: true,
        excluded: switch.excluded.clone(),
        rate: switch.rate,
        deadline: None,
    };
    require_handed_over(watch, fence)?;
    let refusal = match catalog.plan_topic_migration(&page, options) {
        Ok(plan) => match commands.propose(Body::MigrateTopics(plan)).await? {
            Decision::Refused { reason, .. } => Some(reason),
            _ => None,
        },
        Err(reason) => Some(reason),
    };
    match refusal {
        Some(reason) => warn!(reason, "cannot set up reverse replication for the topics"),
        None => info!("replicating the topics back from the successor cluster"),
    }
    Ok(true)
}
