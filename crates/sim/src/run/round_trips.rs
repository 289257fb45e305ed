//! Counts the round trips of concurrent requests in simulated time, which does not depend on the machine.

use std::time::Duration;

use client::wire::Consistency;
use client::{Admin, Error, HttpRequest};
use environment::Environment;
use futures::future::try_join_all;

use super::Run;
use crate::fleet::{FIRST, HTTP_PORT};
use crate::oracles::watch::Finding;
use crate::world::{Host, Nanos, SECOND};

const ORACLE: &str = "requests need few round trips";
const CLIENTS: usize = 24;
const REQUESTS_PER_CLIENT: usize = 8;
const KEY: &str = "trips-0000000000";

#[derive(Clone, Copy)]
enum Request {
    Command,
    Read,
}

impl Run {
    /// Checks the median latencies, given the round trip between the nodes.
    pub(super) fn show_round_trips(&mut self, round_trip: Nanos) -> Result<Vec<String>, Finding> {
        let leader = self.fleet.leader(FIRST).unwrap_or(FIRST);
        let follower = if leader == FIRST { FIRST + 1 } else { FIRST };
        let cases = [
            ("commands at the leader", Request::Command, leader, 1.2),
            ("reads at the leader", Request::Read, leader, 1.2),
            ("reads at a follower", Request::Read, follower, 1.3),
        ];
        let mut lines = Vec::new();
        for (name, request, node, limit) in cases {
            let admin = self.operator.admin().at(Host(node).address(HTTP_PORT).to_string());
            let environment = self.operator_process.environment.clone();
            let measuring = async move { median_latency(&environment, &admin?, request, round_trip).await };
            let Some(Ok(median)) = self.run_as_operator(60 * SECOND, measuring)? else {
                return Err((ORACLE, format!("the {name} failed")));
            };
            let trips = median.as_nanos() as f64 / round_trip as f64;
            if trips > limit {
                return Err((
                    ORACLE,
                    format!("{name} take {trips:.2} round trips, instead of {limit}"),
                ));
            }
            lines.push(format!("{name} take at most {limit} round trips"));
        }
        Ok(lines)
    }
}

async fn median_latency(
    environment: &Environment,
    admin: &Admin,
    request: Request,
    round_trip: Nanos,
) -> Result<Duration, Error> {
    let client = |_| async {
        let mut latencies = Vec::new();
        for _ in 0..REQUESTS_PER_CLIENT {
            // Independent clients do not arrive in step with each other.
            environment
                .sleep(Duration::from_nanos(environment.chance.next_u64() % round_trip.max(1)))
                .await;
            let started = environment.clock.now();
            send(admin, request).await?;
            latencies.push(environment.clock.now() - started);
        }
        Ok::<_, Error>(latencies)
    };
    let mut latencies = try_join_all((0..CLIENTS).map(client)).await?.concat();
    latencies.sort_unstable();
    Ok(latencies[latencies.len() / 2])
}

async fn send(admin: &Admin, request: Request) -> Result<(), Error> {
    match request {
        Request::Read => admin
            .get_row("bench", "values", KEY, Consistency::Linearizable)
            .await
            .map(drop),
        Request::Command => {
            let put = HttpRequest::post("/v1/apps/bench/commands/put?version=1", format!("{KEY}0"));
            let response = admin
                .http()
                .send(&put.header("content-type", "application/octet-stream"))
                .await?;
            response.json::<client::wire::CommandReply>().map(drop)
        }
    }
}
