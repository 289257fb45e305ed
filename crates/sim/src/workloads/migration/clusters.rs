//! Requests from the clients of the migration workload, which do not know which cluster serves.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use client::wire::{Code, Retry, SEQUENCE_HEADER, SESSION_HEADER, ServedBy, SessionOpened};
use client::{Admin, Error, HttpRequest, HttpResponse};
use serde::de::DeserializeOwned;

use super::Mapping;
use super::request_keys::{self, RequestKeys};
use crate::oracles::watch::Finding;
use crate::workloads::context::Context;

/// The pause before a failed request is repeated.
const RETRY_PAUSE: Duration = Duration::from_millis(150);

pub(super) const ACCEPTED: &str = "a migration rejects no valid request";

/// Both clusters, and the progress of the migration between them.
pub(super) struct Clusters<'c> {
    pub context: &'c Context,
    /// Clients whose requests are handled by the first and by the second cluster, whichever of them serves.
    pub sides: [Admin; 2],
    /// Whether the second cluster has ever taken over. Until then it is independent, and clients must not use it.
    pub has_switched: AtomicBool,
    /// Whether a migration with `follow` has been requested.
    pub is_following: AtomicBool,
    /// The rules for migrating `shop`. Set once that application is installed.
    pub mapping: OnceLock<Mapping>,
    /// Whether `tickets` is installed, and has remainders.
    pub has_tickets: AtomicBool,
    /// Whether the second cluster runs the next version of `tickets`.
    pub has_next_tickets: AtomicBool,
    pub keys: Arc<RequestKeys>,
}

impl<'c> Clusters<'c> {
    pub fn new(context: &'c Context) -> Result<Self, Finding> {
        let Some(second) = &context.successor else {
            return Err(("set-up", "the migration workload requires two clusters".to_owned()));
        };
        Ok(Clusters {
            context,
            sides: [context.admin.here(), second.here()],
            has_switched: false.into(),
            is_following: false.into(),
            mapping: OnceLock::new(),
            has_tickets: false.into(),
            has_next_tickets: false.into(),
            keys: Arc::default(),
        })
    }

    /// Returns the HTTP addresses of the first (0) or the second (1) cluster.
    pub fn addresses(&self, side: usize) -> Vec<String> {
        self.sides[side].http().options().addresses.clone()
    }

    /// Waits until it is decided which cluster serves the clients, and returns its position in `sides`.
    pub async fn serving(&self) -> usize {
        loop {
            for (side, admin) in self.sides.iter().enumerate() {
                match self.context.retry(|| admin.handover()).await.served_by {
                    ServedBy::Itself => return side,
                    ServedBy::Another => {}
                    ServedBy::Undecided => break,
                }
            }
            self.back_off().await;
        }
    }

    pub async fn back_off(&self) {
        self.context.environment.sleep(RETRY_PAUSE).await;
    }

    /// Sends a request once, to a random node of either cluster.
    pub async fn send_once(&self, request: &HttpRequest) -> Result<HttpResponse, Error> {
        let sides = 1 + u64::from(self.has_switched.load(Ordering::Relaxed));
        let addresses = self.addresses(self.context.below(sides) as usize);
        let response = self.context.send_to(&self.context.pick(&addresses), request).await?;
        self.keys.observe(request, &response);
        Ok(response)
    }

    /// Repeats a request until it succeeds. Fails on an error that no injected fault explains.
    pub async fn send(&self, request: &HttpRequest) -> Result<HttpResponse, Finding> {
        loop {
            match self.send_once(request).await {
                Ok(response) => return Ok(response),
                Err(error) => self.tolerate(request, error).await?,
            }
        }
    }

    /// Pauses after an error that an injected fault may have caused, and fails on any other error.
    pub async fn tolerate(&self, request: &HttpRequest, error: Error) -> Result<(), Finding> {
        let observed = format!("{} {}: {error}", request.method, request.path);
        if error.code().retry() == Retry::No && error.code() != Code::ServedElsewhere {
            return Err((ACCEPTED, observed));
        }
        self.context.record_error(observed);
        self.back_off().await;
        Ok(())
    }

    pub async fn call<T: DeserializeOwned>(&self, request: &HttpRequest) -> Result<T, Finding> {
        let response = self.send(request).await?;
        response.json().map_err(|error| (ACCEPTED, error.to_string()))
    }

    pub async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, Finding> {
        self.call(&HttpRequest::get(path)).await
    }
}

/// A session. Its writes are repeated until they are acknowledged, so the outcome of each is known.
pub(super) struct Session {
    id: u64,
    sequence: u64,
    keys: Arc<RequestKeys>,
}

impl Session {
    pub async fn open(clusters: &Clusters<'_>) -> Result<Session, Finding> {
        let opened: SessionOpened = clusters.call(&HttpRequest::post("/v1/sessions", "")).await?;
        Ok(Session {
            id: opened.session,
            sequence: 0,
            keys: clusters.keys.clone(),
        })
    }

    /// Gives a request the next sequence number. Every third command gets an idempotency key instead.
    pub fn number(&mut self, request: HttpRequest) -> HttpRequest {
        self.sequence += 1;
        if self.keys.is_supported() && self.sequence.is_multiple_of(3) && request.path.contains("/commands/") {
            return request.header(request_keys::HEADER, format!("{}-{}", self.id, self.sequence));
        }
        let request = request.header(SESSION_HEADER, self.id.to_string());
        request.header(SEQUENCE_HEADER, self.sequence.to_string())
    }
}
