//! `roll --hold`: holds the level as soon as a member supports a higher one.

use client::Admin;
use client::wire::{Code, Member};
use environment::{Environment, Instant};
use server::operator::explanation::lost_cause;

use super::POLL_INTERVAL;
use crate::cli::connection::explain;
use crate::commands::cluster::level;

/// Holds the level, and returns it. Returns `None` if no hold is possible yet, in which case the level cannot rise.
pub(super) async fn hold(admin: &Admin) -> Result<Option<u16>, client::Error> {
    let held = async {
        match admin.level().await?.next {
            Some(_) => Ok(Some(level::hold(admin).await?.level)),
            None => Ok(None),
        }
    };
    match held.await {
        // The node, or the leader to which it forwards the request, runs release 0.1.0, which blocks the next level.
        Err::<_, client::Error>(error) if error.code() == Code::NotFound => Ok(None),
        result => result,
    }
}

/// Holds the level through a member that has just restarted, once that member has registered its binary.
pub(super) async fn hold_through(
    member: &Member,
    admin: &Admin,
    environment: &Environment,
    deadline: Instant,
) -> anyhow::Result<()> {
    let admin = admin.at(&member.http_address)?;
    loop {
        let problem = match hold_if_registered(&admin).await {
            Ok(true) => return Ok(()),
            Ok(false) => format!("{} has not registered its version", member.name),
            Err(error) if matches!(error.code(), Code::PermissionDenied | Code::Unauthenticated) => {
                return Err(explain(error).into());
            }
            Err(error) => lost_cause(&error),
        };
        anyhow::ensure!(environment.clock.now() < deadline, "cannot hold the level: {problem}");
        environment.sleep(POLL_INTERVAL).await;
    }
}

async fn hold_if_registered(admin: &Admin) -> Result<bool, client::Error> {
    let status = admin.status().await?;
    // The registration of a member that holds the level has a suffix after the version.
    let is_current = |it: &Member| it.node == status.node && it.binary.starts_with(&status.binary);
    if !status.members.iter().any(is_current) {
        return Ok(false);
    }
    hold(admin).await.map(|_| true)
}
