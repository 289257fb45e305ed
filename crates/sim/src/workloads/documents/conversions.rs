//! Converts collections and reverts the conversions, with writes before, during and after each event.

use std::sync::atomic::{AtomicBool, Ordering};

use client::HttpRequest;
use client::wire::{Code, CollectionChanged};
use futures::future::join;
use machine::TRANSFORM;
use serde_json::{Value, json};

use crate::operator;
use crate::oracles::watch::Finding;
use crate::workloads::context::{Context, ensure, post_json, put_json};
use crate::workloads::migration::install;

const LOSSLESS: &str = "a collection's conversion loses no write";

pub(in crate::workloads) async fn run(context: &Context) -> Result<(), Finding> {
    super::keep_module_compiled().map_err(|error| ("set-up", format!("{error:#}")))?;
    context
        .retry(|| install(&context.admin, TRANSFORM, || operator::package(TRANSFORM, 2)))
        .await;
    for number in (0_u64..).take_while(|_| !context.should_stop()) {
        let path = format!("/v1/collections/prices-{number}");
        Round {
            context,
            path,
            has_failed: AtomicBool::new(false),
        }
        .run()
        .await?;
    }
    Ok(())
}

struct Round<'c> {
    context: &'c Context,
    path: String,
    /// Whether a request has failed. It may still take effect later, so the round must not begin another event.
    has_failed: AtomicBool,
}

impl Round<'_> {
    async fn run(&self) -> Result<(), Finding> {
        let conversion = json!({"rules": {}, "up": "{count, price: .cost}", "down": "{count, cost: .price}"});
        let convert = put_json(format!("{}/conversion", self.path), &conversion);
        let [revert, finalize] =
            ["revert", "finalize"].map(|it| post_json(format!("{}/conversion/{it}", self.path), &json!({})));
        // Each event has the document that is written before it, and the one that must be read after it.
        let events = [
            (
                json!({"count": 0, "cost": 1, "old": 1}),
                &convert,
                json!({"count": 0, "price": 1}),
            ),
            (
                json!({"count": 1, "price": 2, "new": 2}),
                &revert,
                json!({"count": 1, "cost": 2, "old": 1}),
            ),
            (
                json!({"count": 2, "cost": 3, "old": 3}),
                &convert,
                json!({"count": 2, "price": 3, "new": 2}),
            ),
            (
                json!({"count": 3, "price": 4}),
                &finalize,
                json!({"count": 3, "price": 4}),
            ),
        ];
        self.context.change_collection(&HttpRequest::put(&self.path, "")).await;
        for (written, request, expected) in events {
            self.write("item", &written).await;
            let concurrent = async {
                self.context.pause().await;
                self.write("counter", &json!({"count": written["count"]})).await;
            };
            join(self.perform(request), concurrent).await;
            let ((item, _), (counter, _)) = (self.read("item").await, self.read("counter").await);
            ensure(
                item == expected && counter["count"] == expected["count"],
                LOSSLESS,
                || format!("{}: expected {expected}, but read {item} and {counter}", self.path),
            )?;
            self.context.complete();
            if self.has_failed.load(Ordering::Relaxed) || self.context.should_stop() {
                break;
            }
        }
        Ok(())
    }

    /// Repeats a request until its event has occurred.
    async fn perform(&self, request: &HttpRequest) {
        loop {
            match self
                .context
                .send(request)
                .await
                .and_then(|it| it.json::<CollectionChanged>())
            {
                Ok(changed) if changed.done => return,
                Ok(_) => {}
                // An earlier attempt has ended the conversion.
                Err(error) if error.code() == Code::NotFound => return,
                Err(error) => {
                    self.has_failed.store(true, Ordering::Relaxed);
                    self.context.record_error(error);
                }
            }
            self.context.pause().await;
        }
    }

    /// Returns a document and its `ETag`.
    async fn read(&self, id: &str) -> (Value, Option<String>) {
        let request = HttpRequest::get(format!("{}/documents/{id}", self.path));
        let attempt = || async {
            match self.context.send(&request).await {
                Ok(response) => Ok((
                    response.json()?,
                    response
                        .headers
                        .get("etag")
                        .and_then(|it| it.to_str().ok())
                        .map(str::to_owned),
                )),
                Err(error) if error.code() == Code::RowNotFound => Ok((Value::Null, None)),
                Err(error) => Err(error),
            }
        };
        self.context.retry(attempt).await
    }

    /// Writes conditionally, so that a failed attempt cannot replace a later write.
    async fn write(&self, id: &str, document: &Value) {
        let attempt = || async {
            let request = put_json(format!("{}/documents/{id}", self.path), document);
            let request = match self.read(id).await.1 {
                Some(etag) => request.header("if-match", etag),
                None => request.header("if-none-match", "*"),
            };
            self.context.send(&request).await
        };
        self.context.retry(attempt).await;
    }
}
