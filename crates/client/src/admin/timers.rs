//! Pending and failed timers.

use super::{Admin, timers_query};
use crate::Error;
use crate::http::escape;
use crate::wire::{ApplicationUsage, HoldResolved, Rows, TimerKeys, TimersParameters, TimersResolved};

impl Admin {
    /// Returns [`Admin::usage`] together with the number of pending timers for each command.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn usage_with_timers(&self, application: &str) -> Result<ApplicationUsage, Error> {
        let path = format!("/v1/apps/{}/usage", escape(application));
        self.http.get_json(&path).await
    }

    /// Returns one page of an application's failed timers.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn failed_timers(&self, application: &str, parameters: &TimersParameters) -> Result<Rows, Error> {
        let query = timers_query(parameters);
        let path = format!("/v1/apps/{}/timers/failed{query}", escape(application));
        self.http.get_json(&path).await
    }

    /// Makes up to 64 failed timers due now. Keys without a failed timer are ignored.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send). The code is `not_found` if none of the keys has a failed timer.
    pub async fn retry_timers(&self, application: &str, keys: &TimerKeys) -> Result<TimersResolved, Error> {
        let path = format!("/v1/apps/{}/timers/failed/retry", escape(application));
        self.http.post_json(&path, keys).await
    }

    /// Deletes up to 64 failed timers. Keys without a failed timer are ignored.
    ///
    /// # Errors
    /// See [`Admin::retry_timers`].
    pub async fn cancel_timers(&self, application: &str, keys: &TimerKeys) -> Result<TimersResolved, Error> {
        let path = format!("/v1/apps/{}/timers/failed/cancel", escape(application));
        self.http.post_json(&path, keys).await
    }
}

/// The calls that end the hold of copied timers and calls.
impl Admin {
    /// Lets an application's held timers and calls run.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send). The code is `not_found` if none are held.
    pub async fn resume_held_timers(&self, application: &str) -> Result<HoldResolved, Error> {
        let path = format!("/v1/apps/{}/timers/held/resume", escape(application));
        self.http.post_json(&path, &()).await
    }

    /// Deletes a batch of an application's held timers and calls.
    ///
    /// # Errors
    /// See [`Admin::resume_held_timers`].
    pub async fn cancel_held_timers(&self, application: &str) -> Result<HoldResolved, Error> {
        let path = format!("/v1/apps/{}/timers/held/cancel", escape(application));
        self.http.post_json(&path, &()).await
    }
}
