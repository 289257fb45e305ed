//! Methods under the names that they had in release 0.2.0.
//!
//! An alias must be deprecated as well as hidden. Otherwise, cargo-semver-checks reports it as removed from the API.

use bytes::Bytes;

use crate::wire::frames::IdempotencyKey;
use crate::wire::{
    AccessChanged, ConversionControlled, ConversionRequest, MemberRequest, MemberUpdated, MembersDryRun,
    MembersRequest, MigrationControlled, MigrationStep, RefusedList, StepTaken, TokenCreated, TokenRequest,
};
use crate::{Admin, Client, Error, KeyedOutcome};

impl Admin {
    #[doc(hidden)]
    #[deprecated(note = "renamed to `control_conversion`")]
    pub async fn steer_conversion(
        &self,
        app: &str,
        parameters: &ConversionRequest,
    ) -> Result<ConversionControlled, Error> {
        self.control_conversion(app, parameters).await
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to `proceed_without`")]
    pub async fn go_on_without(&self, id: u64, nodes: Vec<String>) -> Result<StepTaken, Error> {
        self.proceed_without(id, nodes).await
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to `update_member`")]
    pub async fn note_member(&self, member: &str, parameters: &MemberRequest) -> Result<MemberUpdated, Error> {
        self.update_member(member, parameters).await
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to `dry_run_members`")]
    pub async fn members_outlook(&self, parameters: &MembersRequest) -> Result<MembersDryRun, Error> {
        self.dry_run_members(parameters).await
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to `snapshot_chunk`")]
    pub async fn snapshot_piece(&self, index: u64, file: &str, from: u64) -> Result<Bytes, Error> {
        self.snapshot_chunk(index, file, from).await
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to `create_token`")]
    pub async fn make_token(&self, parameters: &TokenRequest) -> Result<TokenCreated, Error> {
        self.create_token(parameters).await
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to `assign_role`")]
    pub async fn give_role(&self, role: &str, holder: &str, is_granted: bool) -> Result<AccessChanged, Error> {
        self.assign_role(role, holder, is_granted).await
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to `rejected_clients`")]
    pub async fn refused(&self) -> Result<RefusedList, Error> {
        self.rejected_clients().await
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to `control_migration`")]
    pub async fn steer_migration(&self, id: u64, parameters: &MigrationStep) -> Result<MigrationControlled, Error> {
        self.control_migration(id, parameters).await
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to `client_state_page`")]
    pub async fn carried(&self, after: &[u8]) -> Result<Bytes, Error> {
        self.client_state_page(after).await
    }
}

impl Client {
    #[doc(hidden)]
    #[deprecated(note = "renamed to `submit_with_key`")]
    pub async fn submit_claimed(
        &self,
        claim: IdempotencyKey,
        application: &str,
        command: &str,
        version: u16,
        payload: impl Into<Bytes>,
    ) -> Result<KeyedOutcome, Error> {
        self.submit_with_key(claim, application, command, version, payload)
            .await
    }
}
