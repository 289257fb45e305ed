//! The two clusters, either of which may serve or may have been destroyed.

use std::sync::atomic::{AtomicBool, Ordering};

use client::wire::{ServedBy, Stage};
use client::{Admin, Error, HttpRequest, HttpResponse};

use crate::oracles::watch::Finding;
use crate::workloads::context::Context;

/// The first (0) or the second (1) cluster.
pub(super) type Side = usize;

pub(super) struct Clusters<'c> {
    context: &'c Context,
    /// Clients whose requests are handled by one cluster, whether or not it serves.
    pub sides: [Admin; 2],
    /// Whether the second cluster has ever served the clients. Until then it is independent.
    has_switched: AtomicBool,
    pub has_topics: bool,
}

impl<'c> Clusters<'c> {
    pub fn new(context: &'c Context, has_topics: bool) -> Result<Self, Finding> {
        let Some(second) = &context.successor else {
            return Err(("set-up", "the witness workload requires two clusters".to_owned()));
        };
        Ok(Clusters {
            context,
            sides: [context.admin.here(), second.here()],
            has_switched: false.into(),
            has_topics,
        })
    }

    pub fn addresses(&self, side: Side) -> Vec<String> {
        self.sides[side].http().options().addresses.clone()
    }

    /// Lets the clients use the second cluster.
    pub fn open_second(&self) {
        self.has_switched.store(true, Ordering::Relaxed);
    }

    /// Returns the address of a random node that the clients may use.
    pub fn any_address(&self) -> String {
        let side = match self.context.destroyed() {
            _ if !self.has_switched.load(Ordering::Relaxed) => 0,
            Some(lost) => 1 - lost,
            None => usize::from(self.context.below(2) == 1),
        };
        self.context.pick(&self.addresses(side))
    }

    /// Sends a client's request once.
    pub async fn send(&self, request: &HttpRequest) -> Result<HttpResponse, Error> {
        self.context.send_to(&self.any_address(), request).await
    }

    /// Returns the cluster that serves the clients, if that is decided and it responds.
    pub async fn serving(&self) -> Option<Side> {
        let serves = async |side: Side| Some(self.sides[side].handover().await.ok()?.served_by);
        match self.context.destroyed() {
            Some(0) if !self.has_switched.load(Ordering::Relaxed) => None,
            Some(lost) => (serves(1 - lost).await? == ServedBy::Itself).then_some(1 - lost),
            None => match serves(0).await? {
                ServedBy::Itself => Some(0),
                ServedBy::Another => {
                    self.open_second();
                    (serves(1).await? == ServedBy::Itself).then_some(1)
                }
                ServedBy::Undecided => None,
            },
        }
    }

    /// Succeeds if a cluster serves, and the other one is not about to take over.
    pub async fn require_settled(&self) -> anyhow::Result<()> {
        let side = self
            .serving()
            .await
            .ok_or_else(|| anyhow::anyhow!("no cluster serves"))?;
        if self.context.destroyed().is_none() {
            let takeovers = self.sides[1 - side].takeovers().await?.takeovers;
            let pending = takeovers
                .iter()
                .find(|it| matches!(it.stage, Stage::Preparing | Stage::Ready));
            anyhow::ensure!(pending.is_none(), "a takeover is in progress: {pending:?}");
        }
        Ok(())
    }
}
