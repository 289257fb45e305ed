//! A client places orders, for each of which a native application calls a receiver on the simulated network.
//!
//! The receiver responds late, responds with errors, and closes connections. Some commands are refused after they have
//! requested their call, some calls replace a pending one, and some `then` commands fail for a while.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use client::wire::{AppManifest, CallKeys, CommandOutcome, Consistency};
use client::{Admin, Client};
use environment::Environment;
use host::NativeApplication;
use machine::Version;
use parking_lot::Mutex;
use sdk::{Call, CallOutcome, CallResult, Command, GaveUp, Query, Refusal, Reply};
use serde::{Deserialize, Serialize};
use server::operator::package::{Package, PackagedCode, PlanOptions};
use server::samples::receiver::{self, Request};

use super::context::{Context, ensure};
use crate::oracles::watch::Finding;
use crate::world::Host;

/// The machine of this workload, on which the receiver listens.
pub const RECEIVER: Host = Host(86);
const PORT: u16 = 8080;
const APPLICATION: &str = "payer";
const MANIFEST: &str = r#"
    application = "payer"
    version = 1
    endpoints = ["bank"]
    commands = [{ name = "pay" }, { name = "paid", internal = true }]
    queries = [{ name = "list" }]
    tables = [{ name = "orders" }, { name = "keys" }]
"#;
/// The number of distinct call keys. There are few, so that pending calls are often replaced.
const KEYS: u64 = 6;
/// The longest delay of a response. It exceeds the endpoint's timeout, and the duration of an election.
const DELAY_MS_MAX: u64 = 2500;
/// The longest time after an order for which its `then` command fails.
const FAILING_MS_MAX: u64 = 3000;

const ONE_KEY: &str = "each call arrives with one idempotency key of its own";
const ONE_RESULT: &str = "each call receives its own result exactly once";
const NEVER_LOST: &str = "a call is kept until its result is accepted";
const AT_MOST_ONCE: &str = "an at-most-once call is not sent twice";
const REFUSED: &str = "a refused command sends nothing";

/// The idempotency keys of all requests that have arrived, by order.
type Arrivals = Arc<Mutex<BTreeMap<u64, Vec<String>>>>;

/// Returns the endpoints of a node.
#[must_use]
pub fn endpoints(environment: &Environment) -> node::calls::Endpoints {
    let address = RECEIVER.address(PORT);
    let file = format!(
        "[bank]\nurl = 'http://{address}'\napplications = ['{APPLICATION}']\ntimeout_ms = 2000\nconcurrency = 4"
    );
    server::calls::parse(&file, Path::new("/"), environment).expect("the endpoints are valid")
}

pub(super) async fn run(context: &Context) -> Result<(), Finding> {
    let mut history = History::default();
    listen(&context.environment, history.arrivals.clone()).await?;
    for admin in std::iter::once(&context.admin).chain(&context.successor) {
        context.retry(|| install(admin)).await;
    }
    context.migrate(APPLICATION).await;
    let client = context.connect()?;
    while !context.should_stop() {
        context.pause().await;
        match context.below(6) {
            0 => drop(history.verify(context).await?),
            1 => retry_calls(context).await,
            _ => history.pay(context, &client).await,
        }
    }
    // A call that never ends keeps this loop running, which the run reports as a liveness failure.
    while !history.verify(context).await? {
        retry_calls(context).await;
        context.pause().await;
    }
    Ok(())
}

async fn listen(environment: &Environment, arrivals: Arrivals) -> Result<(), Finding> {
    let listener = environment.network.bind(&RECEIVER.address(PORT).to_string()).await;
    let listener = listener.map_err(|error| ("set-up", error.to_string()))?;
    let own = environment.clone();
    let respond = move |mut request: Request| {
        let order = String::from_utf8_lossy(&request.body).parse().unwrap_or(u64::MAX);
        let key = request.headers.remove("idempotency-key").unwrap_or_default();
        arrivals.lock().entry(order).or_default().push(key);
        let environment = own.clone();
        async move {
            let below = |bound| environment.chance.next_u64() % bound;
            environment.sleep(Duration::from_millis(below(DELAY_MS_MAX))).await;
            match below(8) {
                0 => None,
                1 => Some(receiver::response(503, &["retry-after: 1"], &request.body)),
                _ => Some(receiver::response(200, &[], &request.body)),
            }
        }
    };
    environment.spawn("receiver", receiver::serve(environment.clone(), listener, respond));
    Ok(())
}

/// Succeeds once the application is active; until then, plans its installation.
async fn install(admin: &Admin) -> anyhow::Result<()> {
    if admin.app(APPLICATION).await.is_ok_and(|app| app.in_force.is_some()) {
        return Ok(());
    }
    let package = Package::new(AppManifest::from_toml(MANIFEST)?, PackagedCode::Native);
    let change = package.plan(admin, &PlanOptions::FINALIZE).await?;
    anyhow::bail!("change {change} has not switched yet")
}

async fn retry_calls(context: &Context) {
    let keys = CallKeys::new((0..KEYS).map(row_key));
    // The response is `not_found` unless a call exists right now.
    context.admin.retry_calls(APPLICATION, &keys).await.ok();
}

#[derive(Default)]
struct History {
    next: u64,
    arrivals: Arrivals,
    acknowledged: BTreeSet<u64>,
    refused: BTreeSet<u64>,
    ended: BTreeSet<u64>,
}

impl History {
    async fn pay(&mut self, context: &Context, client: &Client) {
        let fails = context.below(4) == 0;
        let order = Order {
            id: self.next,
            key: context.below(KEYS),
            at_most_once: context.below(3) == 0,
            is_refused: context.below(6) == 0,
            failing_ms: if fails { context.below(FAILING_MS_MAX) } else { 0 },
            ..Order::default()
        };
        self.next += 1;
        self.refused.extend(order.is_refused.then_some(order.id));
        let payload = serde_json::json!(order).to_string();
        match client.submit(APPLICATION, "pay", 1, payload).await {
            Ok(reply) if reply.outcome == CommandOutcome::Applied => drop(self.acknowledged.insert(order.id)),
            Ok(_) => {}
            Err(error) => context.record_error(error),
        }
    }

    /// Reads and checks all orders. Returns whether all of their calls have ended.
    async fn verify(&mut self, context: &Context) -> Result<bool, Finding> {
        let reply = context
            .admin
            .query(APPLICATION, "list", "null", Consistency::Linearizable)
            .await;
        let reply = reply.inspect_err(|error| context.record_error(error)).ok();
        let Some(orders) = reply.and_then(|reply| serde_json::from_slice::<Vec<Order>>(&reply.answer).ok()) else {
            return Ok(false);
        };
        let (arrivals, mut owners) = (self.arrivals.lock(), BTreeMap::new());
        for (order, keys) in arrivals.iter() {
            ensure(!self.refused.contains(order), REFUSED, || {
                format!("order {order} has arrived")
            })?;
            let is_own = keys.iter().all(|key| *key == keys[0]) && owners.insert(&keys[0], order).is_none();
            ensure(is_own, ONE_KEY, || format!("order {order} has arrived with {keys:?}"))?;
        }
        for id in &self.acknowledged {
            let exists = orders.iter().any(|order| order.id == *id);
            ensure(exists, NEVER_LOST, || format!("acknowledged order {id} does not exist"))?;
        }
        for order in &orders {
            order.check(arrivals.get(&order.id).map_or(&[], Vec::as_slice))?;
            if !order.results.is_empty() && self.ended.insert(order.id) {
                context.complete();
            }
        }
        let pending = orders.iter().find(|order| order.is_pending());
        pending.inspect(|order| context.record_error(format_args!("{order:?} has no result")));
        Ok(pending.is_none())
    }
}

/// The payload of `pay`, and the application's record of it.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Order {
    id: u64,
    key: u64,
    at_most_once: bool,
    is_refused: bool,
    /// The duration for which the `then` command fails.
    failing_ms: u64,
    placed_ms: u64,
    /// Whether another order has replaced its call before the result.
    is_replaced: bool,
    /// Whether its key has a call. Only the query sets this.
    has_call: bool,
    /// The idempotency key of each result, and the order that the response names. It is `None` after an interruption.
    results: Vec<(String, Option<u64>)>,
}

impl Order {
    fn is_pending(&self) -> bool {
        !self.is_replaced && self.results.is_empty()
    }

    fn check(&self, arrivals: &[String]) -> Result<(), Finding> {
        let observed = || format!("{self:?} has arrived with {arrivals:?}");
        ensure(!self.at_most_once || arrivals.len() <= 1, AT_MOST_ONCE, observed)?;
        ensure(self.has_call || !self.is_pending(), NEVER_LOST, observed)?;
        let is_own = |(key, response): &(String, Option<u64>)| match response {
            Some(order) => *order == self.id && arrivals.contains(key),
            None => self.at_most_once,
        };
        let allowed = usize::from(!self.is_replaced);
        ensure(
            self.results.len() <= allowed && self.results.iter().all(is_own),
            ONE_RESULT,
            observed,
        )
    }
}

pub(super) fn application() -> NativeApplication {
    NativeApplication::new(APPLICATION, Version(1), Payer)
}

struct Payer;

impl sdk::Application for Payer {
    fn apply(&self, context: &mut sdk::Context<'_>, command: Command<'_>) -> Result<Reply, Refusal> {
        match command.name {
            "pay" => pay(context, command.json()?)?,
            "paid" => record(context, command.json()?)?,
            _ => return Err(command.unknown()),
        }
        Ok(Reply::empty())
    }

    fn query(&self, context: &mut sdk::Context<'_>, _: Query<'_>) -> Result<Reply, Refusal> {
        let rows = context.table::<Order>("orders").scan().rows()?;
        let mut orders: Vec<Order> = rows.into_iter().map(|row| row.document).collect();
        for order in &mut orders {
            order.has_call = context.has_call(row_key(order.key));
        }
        Reply::json(&orders)
    }
}

fn pay(context: &mut sdk::Context<'_>, mut order: Order) -> Result<(), Refusal> {
    let key = row_key(order.key);
    if let Some(previous) = context.table::<u64>("keys").get(&key)? {
        let mut previous = load(context, previous)?;
        previous.is_replaced |= previous.is_pending();
        context.table("orders").put(row_key(previous.id), &previous)?;
    }
    order.placed_ms = context.time_ms();
    context.table("orders").put(row_key(order.id), &order)?;
    context.table("keys").put(&key, &order.id)?;
    let call = Call::post("bank", "/charges")
        .json(&order.id)?
        .then("paid", &order.id)?;
    context.call(key, if order.at_most_once { call.at_most_once() } else { call })?;
    if order.is_refused {
        return Err(Refusal::new("the order is refused"));
    }
    Ok(())
}

fn record(context: &mut sdk::Context<'_>, result: CallResult<u64>) -> Result<(), Refusal> {
    let mut order = load(context, result.context)?;
    if (order.placed_ms..order.placed_ms + order.failing_ms).contains(&context.time_ms()) {
        return Err(Refusal::new("it is too early for a result"));
    }
    let response = match result.outcome {
        CallOutcome::Response(response) => Some(response.json()?),
        CallOutcome::GaveUp(GaveUp::Interrupted) => None,
        // No order has this id, so the check of the result fails.
        _ => Some(u64::MAX),
    };
    order.results.push((result.id, response));
    context.table("orders").put(row_key(order.id), &order)
}

fn load(context: &mut sdk::Context<'_>, id: u64) -> Result<Order, Refusal> {
    let order = context.table::<Order>("orders").get(row_key(id))?;
    order.ok_or_else(|| Refusal::new("unknown order"))
}

fn row_key(number: u64) -> String {
    format!("{number:08}")
}
