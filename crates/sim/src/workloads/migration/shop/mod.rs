//! The client of the application `shop`, whose orders are migrated with a filter, a map or a lookup.

pub(super) mod application;
mod mapping;
mod model;

use client::wire::{CommandOutcome, CommandReply};
use serde_json::json;

use self::application::{Receipt, Writes};
pub use self::mapping::Mapping;
use self::model::{Model, Operation, Order};
use super::clusters::{ACCEPTED, Clusters, Session};
use super::records::compare;
use super::{Client, draw_lifetime};
use crate::oracles::watch::Finding;
use crate::workloads::context::post_json;

const CUSTOMERS: u64 = 3;
const ORDERS_MAX: u64 = 8;
/// An order that never changes, so that a filter always leaves something behind. Its key sorts after the other keys.
const UNCHANGED: &str = "unchanged";

const ROWS: &str = "filtered and mapped rows equal the model";

pub(super) struct Shop<'c> {
    clusters: &'c Clusters<'c>,
    session: Session,
    model: Model,
    /// The log time of the last command.
    time_ms: u64,
    /// The source of unique keys and values.
    serial: u64,
}

impl<'c> Shop<'c> {
    pub async fn new(clusters: &'c Clusters<'c>, mapping: Mapping) -> Result<Self, Finding> {
        let mut shop = Shop {
            clusters,
            session: Session::open(clusters).await?,
            model: Model::new(mapping),
            time_ms: 0,
            serial: 0,
        };
        let (key, order) = (UNCHANGED.to_owned(), Some(shop.new_order()));
        shop.run(Some(Operation::Order { key, order })).await?;
        for _ in 0..2 * ORDERS_MAX {
            shop.write().await?;
        }
        Ok(shop)
    }

    fn draw_customer(&self) -> String {
        format!("customer-{}", self.clusters.context.below(CUSTOMERS))
    }

    fn new_order(&self) -> Order {
        Order {
            buyer: self.draw_customer(),
            total: self.serial,
            items: Some(self.serial),
            expires_at: None,
        }
    }

    /// Draws an operation. The key of a deleted order is never used again, because that would hide a deletion that was
    /// not migrated.
    fn draw(&self) -> Operation {
        let (context, serial) = (self.clusters.context, self.serial);
        let optional = (context.below(3) > 0).then_some(serial);
        if context.below(6) == 0 {
            let (key, name) = (self.draw_customer(), optional);
            return Operation::Customer { key, name };
        }
        let existing = self.model.orders.iter().nth(context.below(ORDERS_MAX) as usize);
        let Some((key, order)) = existing.filter(|(key, _)| *key != UNCHANGED) else {
            let (key, order) = (format!("order-{serial}"), Some(self.new_order()));
            return Operation::Order { key, order };
        };
        // Each change affects one field, so that it writes only some rows of an order that has been split.
        let (key, mut order) = (key.clone(), order.clone());
        match context.below(8) {
            0 => return Operation::Order { key, order: None },
            1 => order.buyer = self.draw_customer(),
            2 | 3 => order.total = serial,
            4 | 5 => order.items = optional,
            _ => order.expires_at = draw_lifetime(context).map(|lifetime| self.time_ms + lifetime),
        }
        let order = Some(order);
        Operation::Order { key, order }
    }

    /// Sends a command, and compares the rows that it has found with the model.
    async fn run(&mut self, operation: Option<Operation>) -> Result<(), Finding> {
        let writes = |side| operation.as_ref().map(|operation| self.model.writes(side, operation));
        let writes: [Writes; 2] = [0, 1].map(|side| writes(side).unwrap_or_default());
        let request = post_json("/v1/apps/shop/commands/write", &json!(writes));
        let reply: CommandReply = self.clusters.call(&self.session.number(request)).await?;
        let receipt = serde_json::from_slice::<Receipt>(&reply.reply).ok();
        let receipt = receipt.filter(|_| reply.outcome == CommandOutcome::Applied);
        let Receipt { side, time_ms, rows } =
            receipt.ok_or_else(|| (ACCEPTED, format!("{operation:?} returned {reply:?}")))?;
        tracing::debug!("shop in cluster {side} at {time_ms}: {operation:?}");
        // The operation applies to the state from which its writes were computed, even if the order has since expired.
        let mut found = self.model.clone();
        found.advance(side, time_ms);
        compare(&rows, &found.rows(side), ROWS)?;
        if let Some(operation) = &operation {
            self.model.apply(side, operation);
        }
        self.model.advance(side, time_ms);
        self.time_ms = time_ms;
        Ok(())
    }
}

impl Client for Shop<'_> {
    const PAUSE_MS_MAX: u64 = 200;

    async fn write(&mut self) -> Result<(), Finding> {
        self.serial += 1;
        self.run(Some(self.draw())).await
    }

    async fn verify(&mut self) -> Result<(), Finding> {
        self.run(None).await
    }
}
