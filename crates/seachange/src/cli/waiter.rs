//! Follows a request that the cluster has accepted. From then on, a failure to reach the cluster no longer means that
//! the command had no effect.

use std::time::Duration;

use client::Admin;
use client::wire::AnyChange;
use environment::{Environment, timeout};
use server::operator::explanation::{change_continues, is_contact_lost, lost_cause, progress_unknown};

use super::connection::explained;
use super::exit::{CliError, Exit, exit_of};

/// The time limit for looking up the other members. Without them, a wait uses only the configured addresses.
const DISCOVERY_TIME_MAX: Duration = Duration::from_secs(1);
/// Longer than the client's longest backoff, so that a request that has used up its deadline is not started again.
const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// The reader of an accepted request's progress, through any member that responds.
pub(crate) struct Waiter {
    environment: Environment,
    /// A clause that states what the cluster has accepted.
    accepted: String,
    /// The command that shows the outcome.
    check: String,
    /// The time for which a failed read is retried.
    patience: Duration,
}

impl Waiter {
    /// Adds the cluster's members to the addresses of `admin` and its clones, so that their requests fail over.
    pub async fn start(admin: &Admin, environment: &Environment, accepted: String, check: String) -> Waiter {
        let _ = timeout(environment, DISCOVERY_TIME_MAX, admin.node_status()).await;
        Waiter {
            environment: environment.clone(),
            accepted,
            check,
            patience: admin.http().options().deadline,
        }
    }

    /// Starts a wait for a planned change.
    pub async fn change(admin: &Admin, environment: &Environment, id: u64) -> Waiter {
        let check = format!("seachange change watch {id}");
        Waiter::start(admin, environment, change_continues(id), check).await
    }

    /// Starts a wait for a change that is not forwarded after a cutover.
    pub async fn local_change(admin: &Admin, environment: &Environment, id: u64) -> Waiter {
        let at = admin.http().options().addresses.join(",");
        let check = format!("seachange change show {id} --here --at {at}");
        Waiter::start(admin, environment, change_continues(id), check).await
    }

    /// Retries failed reads for at least this time, even if `--timeout` is shorter.
    #[must_use]
    pub fn with_patience(mut self, patience: Duration) -> Waiter {
        self.patience = self.patience.max(patience);
        self
    }

    /// Sends a read until it succeeds.
    ///
    /// # Errors
    /// Fails with [`Exit::OutcomeUnknown`] if no attempt succeeds in time.
    pub async fn read<T, F>(&self, request: impl Fn() -> F) -> Result<T, CliError>
    where
        F: Future<Output = Result<T, client::Error>>,
    {
        self.find(request, Some).await
    }

    /// Like [`Waiter::read`], but also retries if `select` finds nothing, because a member can lag behind the request.
    pub async fn find<T, U, F>(&self, request: impl Fn() -> F, select: impl Fn(T) -> Option<U>) -> Result<U, CliError>
    where
        F: Future<Output = Result<T, client::Error>>,
    {
        let started = self.environment.clock.now();
        loop {
            let cause = match request().await.map(&select) {
                Ok(Some(found)) => return Ok(found),
                Ok(None) => "the member that responds has no record of it".to_owned(),
                Err(error) => lost_cause(&error),
            };
            if self.environment.clock.now() - started + RETRY_PAUSE >= self.patience {
                return Err(progress_unknown(&self.accepted, &self.check, &cause));
            }
            self.environment.sleep(RETRY_PAUSE).await;
        }
    }

    /// Returns the current record of a change of any kind.
    pub async fn find_change(&self, admin: &Admin, id: u64) -> Result<AnyChange, CliError> {
        let changes = || async move { admin.all_changes().await.map(|list| list.changes) };
        self.find(changes, |all: Vec<AnyChange>| all.into_iter().find(|it| it.id == id))
            .await
    }

    /// Converts the error of a later step. Only a loss of contact becomes an unknown outcome.
    pub fn explain(&self, error: impl Into<anyhow::Error>) -> anyhow::Error {
        let error: anyhow::Error = error.into();
        match cause_if_lost(&error) {
            Some(cause) => progress_unknown(&self.accepted, &self.check, &cause).into(),
            None => explained(error),
        }
    }
}

/// Returns the cause of a loss of contact, without a claim that nothing was done. Returns `None` for other errors.
pub(crate) fn cause_if_lost(error: &anyhow::Error) -> Option<String> {
    match error.downcast_ref::<client::Error>() {
        Some(error) => is_contact_lost(error).then(|| lost_cause(error)),
        None => (exit_of(error) == Exit::Unreachable).then(|| "no member can serve requests".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::future::ready;

    use client::wire::{Code, Problem};

    use super::*;
    use crate::cli::connection::explain;

    fn waiter(patience: Duration) -> Waiter {
        Waiter {
            environment: environment::real::environment(),
            accepted: "it was accepted".to_owned(),
            check: "seachange status".to_owned(),
            patience,
        }
    }

    fn problem(code: Code) -> client::Error {
        client::Error::Problem(Box::new(Problem::new(code, "nothing was done")))
    }

    #[tokio::test]
    async fn lost_contact_is_an_unknown_outcome() {
        let waiter = waiter(Duration::ZERO);
        for error in [client::Error::Unavailable("refused".into()), problem(Code::NoLeader)] {
            let read = waiter.read(|| ready(Err::<(), _>(error.clone()))).await.unwrap_err();
            let later = [waiter.explain(error.clone()), waiter.explain(explain(error))];
            for reported in later.into_iter().chain([anyhow::Error::new(read)]) {
                assert_eq!(exit_of(&reported), Exit::OutcomeUnknown);
                assert!(!reported.to_string().contains("nothing was done"), "{reported}");
            }
        }
        assert_eq!(exit_of(&waiter.explain(problem(Code::ChangeRefused))), Exit::Failed);
    }

    #[tokio::test]
    async fn lagging_member_is_asked_again() {
        let (waiter, reads) = (waiter(Duration::from_secs(60)), Cell::new(0_u32));
        let request = || ready(Ok::<u32, client::Error>(reads.replace(reads.get() + 1)));
        assert_eq!(waiter.find(request, |read: u32| read.checked_sub(1)).await, Ok(0));
    }
}
