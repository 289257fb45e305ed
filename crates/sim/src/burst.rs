//! Short-lived clients that each send all their requests to one node, so that a partitioned node keeps receiving
//! requests.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use client::wire::{CommandReply, Consistency};
use client::{Admin, HttpRequest, Options};
use environment::Environment;

use crate::clients::{Shared, read_index};
use crate::world::{Nanos, Rng};

/// The deadline of one request. It is short, so that a client does not spend the whole burst waiting for one response.
const DEADLINE: Duration = Duration::from_millis(400);
/// Longest pause between two requests.
const PAUSE_MICROSECONDS_MAX: u64 = 200_000;
/// A key of the `bench` application that no other client uses.
const KEY: &str = "burst-0000000000";

/// One client of a burst.
pub struct BurstClient {
    /// The state that all clients share.
    pub shared: Arc<Shared>,
    /// The address of its node.
    pub address: String,
    /// The maximum size of the values that it writes, in bytes, or `None` if it only reads.
    pub value_bytes_max: Option<u64>,
    /// The time at which it stops.
    pub until: Nanos,
    pub rng: Rng,
}

impl BurstClient {
    /// Sends requests until its time is up or the run ends.
    pub async fn run(mut self, environment: Environment) {
        let options = Options::new([self.address.clone()]).named("burst").deadline(DEADLINE);
        let admin = Admin::new(environment.clone(), options).and_then(|admin| admin.at(self.address.clone()));
        let admin = admin.expect("the options are valid");
        while self.shared.world.now() < self.until && !self.shared.stop.load(Ordering::Relaxed) {
            match self.value_bytes_max {
                Some(bytes_max) => self.write(&admin, bytes_max).await,
                None => self.read(&admin).await,
            }
            let pause = Duration::from_micros(self.rng.below(PAUSE_MICROSECONDS_MAX));
            environment.sleep(pause).await;
        }
    }

    async fn write(&mut self, admin: &Admin, bytes_max: u64) {
        // Random letters, so that compression does not shrink the entry.
        let letters = (0..self.rng.between(0, bytes_max)).map(|_| char::from(b'a' + self.rng.below(26) as u8));
        let payload = format!("{KEY}\"{}\"", letters.collect::<String>());
        let request = HttpRequest::post("/v1/apps/bench/commands/put?version=1", payload);
        let request = request.header("content-type", "application/octet-stream");
        let response = admin.http().send(&request).await;
        if let Ok(reply) = response.and_then(|response| response.json::<CommandReply>()) {
            let mut history = self.shared.history.lock();
            history.record_write(reply.index);
            history.acknowledged += 1;
        }
    }

    async fn read(&self, admin: &Admin) {
        let floor = self.shared.history.lock().written;
        let response = admin.get_row("bench", "values", KEY, Consistency::Linearizable).await;
        if let Some(index) = read_index(&response) {
            self.shared.history.lock().record_read(floor, index);
        }
    }
}
