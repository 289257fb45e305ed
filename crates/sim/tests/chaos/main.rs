//! Chaos test: runs three real node processes under load while they are killed, paused, terminated, partitioned and run
//! out of disk space, then checks the results that the clients observed.
//!
//! A seed determines the fault plan, but real processes are not deterministic. To diagnose a failure, read the test's
//! output, which has the timeline of faults and the tail of each node's log. Environment variables:
//!
//! - `CHAOS_SEED`: selects the plan. The default is fixed.
//! - `CHAOS_SECONDS`: the duration of fault injection. Startup, convergence and checks take additional time.
//! - `CHAOS_KEEP`: retains the nodes' directories for inspection.

mod faults;
mod final_state;
mod history;
mod links;
mod load;
mod nodes;
mod operator;
mod oracles;
mod plan;
mod proxy;
mod run;
mod small_disk;

use std::time::Duration;

use run::Settings;

const SEED: u64 = 1;
const SECONDS: u64 = 40;
/// The time allowed for everything other than fault injection, excluding the build.
const OVERHEAD_MAX: Duration = Duration::from_secs(300);

fn number_of(variable: &str, default: u64) -> u64 {
    std::env::var(variable).map_or(default, |text| text.parse().expect("a number"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn history_survives_process_and_network_faults() {
    check(false).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow, requires root"]
async fn history_survives_full_disks_too() {
    check(true).await;
}

async fn check(full_disk: bool) {
    let environment = environment::real::environment();
    let settings = Settings {
        seed: number_of("CHAOS_SEED", SEED),
        time: Duration::from_secs(number_of("CHAOS_SECONDS", SECONDS)),
        keep: std::env::var_os("CHAOS_KEEP").is_some(),
        full_disk,
        program: nodes::build().unwrap(),
    };
    let (seed, seconds) = (settings.seed, settings.time.as_secs());
    println!("seed {seed}, {seconds} s of faults");
    let limit = settings.time + OVERHEAD_MAX;
    let running = run::run(settings, environment.clone());
    let ended = environment::timeout(&environment, limit, running).await;
    let again =
        format!("CHAOS_SEED={seed} CHAOS_SECONDS={seconds} cargo test -p sim --test chaos -- --ignored --nocapture");
    match ended {
        Ok(Ok(())) => {}
        Ok(Err(error)) => panic!("{error:#}\n\nto reproduce: {again}"),
        Err(environment::TimedOut) => panic!("the test did not finish within {limit:?}\n\nto reproduce: {again}"),
    }
}
