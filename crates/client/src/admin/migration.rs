//! Calls that involve two clusters: data migrations and takeovers.

use bytes::Bytes;
use data_encoding::HEXLOWER;

use super::Admin;
use crate::Error;
use crate::http::{HttpRequest, escape, query_string};
use crate::wire::{
    Code, HandoverDecided, HandoverRecord, HandoverRequest, MigrationControlled, MigrationDetails, MigrationEngine,
    MigrationList, MigrationPlan, MigrationRequest, MigrationStatus, MigrationStatusList, MigrationStep, Planned,
    Problem, RangeDigest, RangeParameters, ReopenRequest, ResynchronizeRequest, StepTaken, TakeoverList,
    TakeoverRequest,
};

impl Admin {
    /// Lists the retained migrations, ordered by id. An entry without an `engine` comes from an older node, and is
    /// incomplete: [`Admin::migration_status`] returns the rest.
    ///
    /// # Errors
    /// See [`Http::send`].
    pub async fn list_migrations(&self) -> Result<MigrationStatusList, Error> {
        let mut list: MigrationStatusList = self.http.get_json("/v1/migrations").await?;
        // Releases before 0.4.0 report the index only for the whole list.
        for migration in &mut list.migrations {
            migration.index = list.index;
        }
        Ok(list)
    }

    /// Returns a migration with its options, counts and verdict.
    ///
    /// # Errors
    /// Returns [`Code::UnknownChange`] if there is no such migration. See also [`Http::send`].
    pub async fn migration_status(&self, id: u64) -> Result<MigrationStatus, Error> {
        match self.http.get_json(&format!("/v1/migrations/{id}")).await {
            // Release 0.2.0 only lists its migrations, all of which use the feed engine.
            Err(error) if error.code() == Code::MethodNotAllowed => {}
            result => return result,
        }
        let migrations = self.list_migrations().await?.migrations;
        let found = migrations.into_iter().find(|status| status.id == id);
        let with_engine = |status: MigrationStatus| MigrationStatus {
            engine: status.engine.or(Some(MigrationEngine::Feed)),
            ..status
        };
        found.map(with_engine).ok_or_else(|| {
            let problem = Problem::new(Code::UnknownChange, format!("there is no migration {id}"));
            Error::Problem(Box::new(problem))
        })
    }

    /// Plans a migration of rows from another cluster, and returns its id.
    ///
    /// # Errors
    /// See [`Http::send`].
    pub async fn start_migration(&self, parameters: &MigrationPlan) -> Result<Planned, Error> {
        self.http.post_json("/v1/migrations", parameters).await
    }

    /// Makes a migration that uses the journal engine scan its source again.
    ///
    /// # Errors
    /// See [`Http::send`].
    pub async fn resynchronize_migration(
        &self,
        id: u64,
        parameters: &ResynchronizeRequest,
    ) -> Result<MigrationControlled, Error> {
        let path = format!("/v1/migrations/{id}/resynchronize");
        self.http.post_json(&path, parameters).await
    }

    /// Controls a migration, for example to pause or resume it.
    ///
    /// # Errors
    /// See [`Http::send`].
    pub async fn control_migration(&self, id: u64, parameters: &MigrationStep) -> Result<MigrationControlled, Error> {
        self.http.post_json(&format!("/v1/migrations/{id}"), parameters).await
    }

    /// Returns the digest of the rows in a key range.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn range_digest(
        &self,
        application: &str,
        table: &str,
        parameters: &RangeParameters,
    ) -> Result<RangeDigest, Error> {
        let query = query_string(&[
            ("cursor", parameters.cursor.clone()),
            ("until", parameters.until.clone()),
        ]);
        let (application, table) = (escape(application), escape(table));
        let path = format!("/v1/apps/{application}/tables/{table}/digest{query}");
        self.http.get_json(&path).await
    }

    /// Returns which cluster serves this cluster's clients.
    ///
    /// # Errors
    /// See [`Http::send`].
    pub async fn handover(&self) -> Result<HandoverRecord, Error> {
        self.http.get_json("/v1/handover").await
    }

    /// Requests or cancels a handover. The leader of the cluster that takes over makes this call. It is safe to retry.
    ///
    /// # Errors
    /// See [`Http::send`].
    pub async fn hand_over(&self, parameters: &HandoverRequest) -> Result<HandoverDecided, Error> {
        self.http.post_hedged("/v1/handover", parameters).await
    }

    /// Returns one page of the sessions, consumers and timers of a cluster that is fenced for a takeover. The page
    /// starts after the given key.
    ///
    /// # Errors
    /// See [`Http::send`].
    pub async fn client_state_page(&self, after: &[u8]) -> Result<Bytes, Error> {
        let query = query_string(&[("behind", Some(HEXLOWER.encode(after)))]);
        self.http
            .send_for_bytes(&HttpRequest::get(format!("/v1/handover/carried{query}")))
            .await
    }

    /// Makes a cluster serve again after it has handed over to another cluster that is now lost.
    ///
    /// # Errors
    /// See [`Http::send`].
    pub async fn reopen(&self, parameters: &ReopenRequest) -> Result<HandoverDecided, Error> {
        self.http.post_json("/v1/handover/reopen", parameters).await
    }

    /// Lists the cluster's past and pending takeovers, ordered by id.
    ///
    /// # Errors
    /// See [`Http::send`].
    pub async fn takeovers(&self) -> Result<TakeoverList, Error> {
        self.http.get_json("/v1/takeovers").await
    }

    /// Plans a takeover from another cluster, and returns the id of the change.
    ///
    /// # Errors
    /// See [`Http::send`].
    pub async fn take_over(&self, parameters: &TakeoverRequest) -> Result<Planned, Error> {
        self.http.post_json("/v1/takeovers", parameters).await
    }

    /// Forces a takeover to complete after the old cluster was lost, so that this cluster serves its clients.
    ///
    /// # Errors
    /// See [`Http::send`].
    pub async fn force_takeover(&self, id: u64) -> Result<StepTaken, Error> {
        self.http.post_json(&format!("/v1/takeovers/{id}/force"), &()).await
    }
}

/// The calls of earlier releases.
impl Admin {
    /// Calls [`Admin::list_migrations`], and returns the type of release 0.2.0.
    ///
    /// # Errors
    /// See [`Admin::list_migrations`].
    pub async fn migrations(&self) -> Result<MigrationList, Error> {
        self.list_migrations().await.map(Into::into)
    }

    /// Calls [`Admin::migration_status`], and returns the type of release 0.3.0.
    ///
    /// # Errors
    /// See [`Admin::migration_status`].
    pub async fn migration(&self, id: u64) -> Result<MigrationDetails, Error> {
        self.migration_status(id).await.map(Into::into)
    }

    /// Calls [`Admin::start_migration`] with the type of release 0.2.0.
    ///
    /// # Errors
    /// See [`Admin::start_migration`].
    pub async fn plan_migration(&self, parameters: &MigrationRequest) -> Result<Planned, Error> {
        self.start_migration(&parameters.clone().into()).await
    }

    /// Calls [`Admin::start_migration`].
    ///
    /// # Errors
    /// See [`Admin::start_migration`].
    pub async fn plan_extended_migration(&self, parameters: &MigrationPlan) -> Result<Planned, Error> {
        self.start_migration(parameters).await
    }
}
