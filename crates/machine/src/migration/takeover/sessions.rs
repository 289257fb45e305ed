//! Recognizes the sessions of a cluster that this cluster has not yet taken over from.

use crate::state::machine::Machine;
use crate::{Cause, Feature, HistoryId, Outcome, SessionId};

impl Machine {
    /// Returns the outcome of a command whose session cannot be used. If the session may be open at the source of a
    /// migration, the client must return to that cluster instead of opening a new session here.
    #[cold]
    pub(crate) fn unusable_session(&self, session: SessionId, application: &str) -> Outcome {
        let catalog = &self.catalog;
        let is_own = catalog
            .history()
            .is_some_and(|history| history.may_have_opened(session));
        if is_own || !catalog.has(Feature::VerifiedMigrations) || self.sessions.has(session) {
            return Outcome::SessionExpired;
        }
        let source = catalog.migrations().find(|(id, _, migration)| {
            let plan = &migration.plan;
            let history = catalog.replications.get(id).map(|it| it.options.source_history);
            let is_from_source = HistoryId(history.unwrap_or(plan.cluster.0)).may_have_opened(session)
                || plan.cluster.may_have_opened(session);
            plan.application == application && (plan.whole || (plan.follow && is_from_source))
        });
        source.map_or(Outcome::SessionExpired, |(change, ..)| {
            let application = application.to_owned();
            Outcome::Failed(Cause::Arriving { application, change }.into()).into_stored(catalog)
        })
    }
}
