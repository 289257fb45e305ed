use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, ensure};
use environment::Environment;
use sim::oracles::ending;
use sim::oracles::linearizable::{self, Action, Operation};

use sim::world::Rng;

use crate::faults::Faults;
use crate::final_state;
use crate::final_state::LedgerState;
use crate::history::{History, Outcome, Transfer};
use crate::load::Load;
use crate::nodes::{Nodes, SMALL};
use crate::operator::Operator;
use crate::oracles;
use crate::plan::{Fault, NODES, Plan};
use crate::small_disk::SmallDisk;

/// The settings of one run.
pub struct Settings {
    pub seed: u64,
    pub time: Duration,
    pub keep: bool,
    /// Whether one node has a small disk that fills up. Mounting it requires root.
    pub full_disk: bool,
    pub program: PathBuf,
}

/// The minimum number of acknowledged commands and successful reads per second of fault injection. Without it, a
/// cluster that never responds would pass every oracle.
const RESPONSES_PER_SECOND_MIN: u64 = 10;

/// Performs one run, from starting the nodes to checking the oracles.
pub async fn run(settings: Settings, environment: Environment) -> anyhow::Result<()> {
    let mut rng = Rng::new(settings.seed, "chaos");
    let disk = settings.full_disk.then(SmallDisk::create).transpose()?;
    let plan = Plan::draw(&mut rng.fork(), settings.time, disk.is_some().then_some(SMALL));
    let begun = environment.clock.now();
    let nodes = Nodes::start(&settings.program, disk, settings.keep, environment.clone()).await?;
    let mut faults = Faults {
        nodes,
        environment: environment.clone(),
        started: begun,
        done: BTreeMap::new(),
    };
    let load = Load {
        addresses: faults.nodes.addresses(),
        environment: environment.clone(),
        history: Arc::new(History::default()),
        stopped: Arc::new(AtomicBool::new(false)),
    };
    let operator = Operator::new(&load.addresses, &environment)?;
    operator.change("ledger-1", true).await?;
    operator.change("bench-1", true).await?;
    load.open_accounts().await?;
    faults.log("the nodes are serving and the accounts are open");
    let outcome = run_with_faults(&mut faults, &load, &operator, &plan, settings.time, rng).await;
    outcome.map_err(|error| with_logs(&error, &faults.nodes))?;
    let statuses = final_state::settle(&faults.nodes, &environment).await?;
    faults.log(&format!("the nodes have converged at entry {}", statuses[0].applied));
    check_oracles(&mut faults, &load, &operator)
        .await
        .map_err(|error| with_logs(&error, &faults.nodes))?;
    check_coverage(&faults, &load.history, settings.time)
}

/// Appends the tails of the nodes' logs to an error. The error comes first so that it is easy to find.
fn with_logs(error: &anyhow::Error, nodes: &Nodes) -> anyhow::Error {
    anyhow::anyhow!("{error:#}\n{}", nodes.log_tails())
}

/// Runs the load, the faults and the operator concurrently.
async fn run_with_faults(
    faults: &mut Faults,
    load: &Load,
    operator: &Operator,
    plan: &Plan,
    time: Duration,
    mut rng: Rng,
) -> anyhow::Result<()> {
    let environment = faults.environment.clone();
    let (started, at) = (faults.started, environment.clock.now());
    let log = |text: &str| {
        let since = environment.clock.now() - started;
        println!("{:7.2} s  operator: {text}", since.as_secs_f64());
    };
    let change = async {
        environment
            .clock
            .sleep_until(at + time * plan.upgrade_permille / 1000)
            .await;
        log("upgrades the ledger");
        let change = operator.change("ledger-2", false).await?;
        log("version 2 is active");
        environment
            .clock
            .sleep_until(at + time * plan.revert_permille / 1000)
            .await;
        log("reverts the upgrade");
        operator.revert(change).await?;
        log("version 1 is active again");
        anyhow::Ok(())
    };
    let faults_and_change = async {
        futures::try_join!(faults.execute(plan, time), change)?;
        load.stopped.store(true, Ordering::Relaxed);
        anyhow::Ok(())
    };
    futures::try_join!(load.run(&mut rng), faults_and_change)?;
    Ok(())
}

/// Runs every oracle. Also verifies that the two most important ones detect a violation that is injected into this
/// run's history.
async fn check_oracles(faults: &mut Faults, load: &Load, operator: &Operator) -> anyhow::Result<()> {
    let mut states = Vec::new();
    for number in 0..NODES {
        states.push(final_state::read_ledger(&faults.nodes, number).await?);
    }
    let sent = load.history.transfers.lock().clone();
    oracles::transfers::check(&sent, &states)?;
    check_lost_transfer_is_detected(&sent, &states)?;
    final_state::read_all_registers(load, &faults.nodes).await?;
    let mut registers = load.history.registers.lock().clone();
    linearizable::check(&registers)
        .map_err(|violation| anyhow::anyhow!("the history is not linearizable: {violation:#?}"))?;
    check_stale_read_is_detected(&mut registers)?;
    ending::check_changes(&operator.changes().await?).map_err(|(oracle, what)| anyhow::anyhow!("{oracle}: {what}"))?;
    faults.nodes.check_running()?;
    for node in &faults.nodes.nodes {
        oracles::logs::check_log(&node.name, &node.log())?;
    }
    Ok(())
}

fn check_lost_transfer_is_detected(sent: &[Transfer], states: &[LedgerState]) -> anyhow::Result<()> {
    let last = sent
        .iter()
        .rfind(|transfer| matches!(transfer.outcome, Outcome::Acknowledged(_)));
    let id = &last.context("no transfer was acknowledged")?.id;
    let mut less = states.to_vec();
    for states in &mut less {
        states.transfers.retain(|event| event.id != *id);
    }
    ensure!(
        oracles::transfers::check(sent, &less).is_err(),
        "the oracle did not detect a lost transfer"
    );
    Ok(())
}

fn check_stale_read_is_detected(registers: &mut BTreeMap<String, Vec<Operation>>) -> anyhow::Result<()> {
    let written = |operations: &Vec<Operation>| {
        operations
            .iter()
            .any(|operation| operation.returned.is_some() && matches!(operation.action, Action::Write(_)))
    };
    let (key, operations) = registers
        .iter_mut()
        .find(|(_, operations)| written(operations))
        .context("no write was acknowledged")?;
    let now = operations
        .iter()
        .filter_map(|operation| operation.returned)
        .max()
        .unwrap_or(0);
    operations.push(Operation {
        called: now + 1,
        returned: Some(now + 2),
        action: Action::Read(None),
    });
    ensure!(
        !linearizable::is_linearizable(operations),
        "the oracle did not detect a stale read of {key}"
    );
    Ok(())
}

/// Checks that the run completed enough operations and injected every possible kind of fault.
fn check_coverage(faults: &Faults, history: &History, time: Duration) -> anyhow::Result<()> {
    let transfers = history.transfers.lock();
    let acknowledged = transfers
        .iter()
        .filter(|sent| matches!(sent.outcome, Outcome::Acknowledged(_)));
    let unknown = transfers
        .iter()
        .filter(|sent| matches!(sent.outcome, Outcome::Unknown(_)));
    let registers = history.registers.lock();
    let completed = |reads: bool| {
        let of_kind = |operation: &&Operation| matches!(operation.action, Action::Read(_)) == reads;
        let all = registers.values().flatten().filter(of_kind);
        all.filter(|operation| operation.returned.is_some()).count()
    };
    let counts = [acknowledged.count(), completed(false), completed(true)];
    println!(
        "transfers: {} acknowledged, {} unknown; writes: {}; reads: {}; failures: {:?}",
        counts[0],
        unknown.count(),
        counts[1],
        counts[2],
        history.failures.lock()
    );
    println!("faults: {:?}", faults.done);
    let least = usize::try_from(RESPONSES_PER_SECOND_MIN * time.as_secs())?;
    ensure!(
        counts.iter().all(|count| *count >= least),
        "too few operations completed: {counts:?}"
    );
    for fault in Fault::ALL {
        let possible = faults.nodes.disk.is_some() || !fault.fills_the_disk();
        ensure!(
            !possible || faults.done.contains_key(&fault.to_string()),
            "{fault}: this fault was never injected"
        );
    }
    Ok(())
}
