//! The operator's requests about standbys, and a client that keeps writing to the old region.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use client::wire::{Code, MembersRequest, PromotionRequest, SwitchoverRequest};
use client::{Admin, HttpRequest, Options};
use environment::Environment;
use parking_lot::Mutex;

use crate::fleet::{FIRST, HTTP_PORT, Number, name, start_client_machine};
use crate::oracles::promotions::Responses;
use crate::run::Run;
use crate::world::{Host, Rng};

/// The machine of the client of the old region.
const WRITER: Host = Host(80);
const WRITES: usize = 100;
const WRITE_PAUSE: Duration = Duration::from_millis(150);
const WRITE_DEADLINE: Duration = Duration::from_secs(1);
const REQUEST_DEADLINE: Duration = Duration::from_secs(8);
const RETRY_PAUSE: Duration = Duration::from_millis(300);

/// The state that the operator's tasks share with the run.
#[derive(Default)]
pub(super) struct Requests {
    /// A number that changes when the operator stops repeating a promotion.
    pub round: u64,
    /// The number of requests for a switchover that await their responses.
    pub switchovers: usize,
    pub responses: Responses,
    pub last_error: String,
    promotions: u64,
}

fn connect(environment: &Environment, number: Number, deadline: Duration) -> Result<Admin, client::Error> {
    let address = Host(number).address(HTTP_PORT).to_string();
    let options = Options::new([address.clone()]).named("standbys").deadline(deadline);
    Ok(Admin::new(environment.clone(), options)?.at(address)?.here())
}

impl Run {
    pub(super) fn switch_over(&mut self) -> Option<()> {
        let leader = self.fleet.leader(FIRST).filter(|_| !self.standbys.has_outage())?;
        let admin = connect(&self.operator_process.environment, leader, REQUEST_DEADLINE).ok()?;
        let requests = self.standbys.requests.clone();
        let mut request = SwitchoverRequest::default();
        request.allow_degraded = true;
        requests.lock().switchovers += 1;
        self.operate(async move {
            let planned = admin.switch_over(&request).await;
            requests.lock().switchovers -= 1;
            Ok(planned.map(drop)?)
        })
    }

    pub(super) fn promote(&mut self, at: Option<Number>) -> Option<()> {
        let outage = self.standbys.outage.as_ref();
        let zone = outage
            .map(|outage| outage.zone.clone())
            .or_else(|| self.voters_zone())?;
        let standbys = self.fleet.of_cluster(FIRST).filter(|machine| machine.zone() != zone);
        let standbys = Vec::from_iter(standbys.map(|machine| machine.number));
        let is_due = outage.is_some_and(|outage| outage.era == self.standbys.oracle.era());
        let environment = self.operator_process.environment.clone();
        let requests = self.standbys.requests.clone();
        if let Some(number) = at {
            return self.operate(async move { request_promotion(&environment, number, &zone, &requests).await });
        }
        let round = is_due.then(|| requests.lock().round)?;
        self.operate(async move {
            let first = environment.chance.next_u64() as usize % standbys.len();
            for number in standbys.iter().cycle().skip(first) {
                if requests.lock().round != round {
                    break;
                }
                request_promotion(&environment, *number, &zone, &requests).await?;
                environment.sleep(RETRY_PAUSE).await;
            }
            Ok(())
        })
    }

    pub(super) fn drop_standbys(&mut self) -> Option<()> {
        let outage = self.standbys.outage.as_ref()?;
        let machines = self.fleet.of_cluster(FIRST).map(|machine| machine.number);
        let (old, standbys): (Vec<Number>, _) = machines.partition(|number| outage.lost.contains(number));
        let admin = connect(&self.operator_process.environment, *old.first()?, REQUEST_DEADLINE).ok()?;
        let request = MembersRequest {
            voters: old.into_iter().map(name).collect(),
            remove: standbys.into_iter().map(name).collect(),
            allow_degraded: true,
            ..MembersRequest::default()
        };
        self.standbys.oracle.may_dismiss = true;
        self.operate(async move { Ok(admin.change_members(&request).await.map(drop)?) })
    }

    /// Starts a client that opens sessions at `nodes` for a while. It can reach them throughout the outage.
    pub(super) fn write_to(&mut self, nodes: &BTreeSet<Number>) {
        let process = start_client_machine(&self.world, &self.network, &Rng::new(1, "old region"), WRITER);
        let (environment, world) = (process.environment.clone(), self.world.clone());
        let (nodes, requests) = (nodes.clone(), self.standbys.requests.clone());
        process.environment.spawn("old region's client", async move {
            for number in nodes.iter().cycle().take(WRITES) {
                let (request, sent) = (HttpRequest::post("/v1/sessions", ""), world.now());
                if let Ok(admin) = connect(&environment, *number, WRITE_DEADLINE)
                    && admin.http().send_once(&request).await.is_ok()
                {
                    requests.lock().responses.served.push((*number, sent));
                }
                environment.sleep(WRITE_PAUSE).await;
            }
        });
        self.clients.push(process);
    }
}

async fn request_promotion(
    environment: &Environment,
    number: Number,
    zone: &str,
    requests: &Arc<Mutex<Requests>>,
) -> anyhow::Result<()> {
    let mut request = PromotionRequest::default();
    request.destroyed = vec![zone.to_owned()];
    requests.lock().promotions += 1;
    request.reason = format!("request {}", requests.lock().promotions);
    let admin = connect(environment, number, REQUEST_DEADLINE)?;
    let response = admin.promote_standbys(&request).await;
    tracing::info!("promotion at node {number}, {}: {response:?}", request.reason);
    let mut requests = requests.lock();
    match response {
        Ok(report) => requests.responses.reports.push(report),
        Err(error) => {
            if error.code() == Code::ChangeRefused {
                requests.responses.refused.insert(request.reason);
            }
            requests.last_error = error.to_string();
        }
    }
    Ok(())
}
