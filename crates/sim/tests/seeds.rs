//! Runs a fixed set of seeds, and checks that runs are deterministic.

use sim::explore::{run_all, run_isolated};
use sim::plan::{Suite, plan};
use sim::script::{Action, Statement};
use sim::workloads::MigrationStep;

/// Seeds with short runs: episodes, mixed faults on two to five nodes, an entry that fails at startup, and takeovers.
const SEEDS: [u64; 12] = [1, 2, 5, 12, 15, 152, 246, 395, 1072, 2078, 2264, 2404];

#[test]
fn fixed_seeds_pass() {
    let reports = run_all(&SEEDS.map(plan)).expect("runs");
    assert_eq!(reports.len(), SEEDS.len());
    for (seed, report) in SEEDS.into_iter().zip(reports) {
        if let Some(violation) = report.violation {
            panic!("seed {seed}: {violation}\n  cargo run --release -p sim -- --seed {seed}");
        }
        assert!(
            report.acknowledged > 20,
            "seed {seed}: too few commands were acknowledged for the run to be meaningful"
        );
    }
}

/// Seeds of the migration suite that together perform every step, and so use every mapping.
const MIGRATION_SEEDS: [u64; 5] = [11, 12, 14, 111, 158];

#[test]
#[ignore = "slow"]
fn migrated_state_equals_the_model() {
    let scripts = MIGRATION_SEEDS.map(|seed| Suite::Migration.plan(seed));
    for step in MigrationStep::ALL {
        let statement = Statement::Now(Action::Step(step));
        assert!(scripts.iter().any(|it| it.statements.contains(&statement)), "{step:?}");
    }
    let is_skew = |statement: &Statement| matches!(statement, Statement::Now(Action::ClockSkew(..)));
    assert!(scripts.iter().any(|it| it.statements.iter().any(is_skew)));
    for (seed, report) in MIGRATION_SEEDS.into_iter().zip(run_all(&scripts).expect("runs")) {
        if let Some(violation) = report.violation {
            panic!("seed {seed}: {violation}\n  cargo run --release -p sim -- --suite migration --seed {seed}");
        }
    }
}

#[test]
fn backups_restore_production_states() {
    const BACKUP_SEEDS: [u64; 3] = [1, 2, 5];
    let scripts = BACKUP_SEEDS.map(|seed| Suite::Backup.plan(seed));
    for (seed, report) in BACKUP_SEEDS.into_iter().zip(run_all(&scripts).expect("runs")) {
        if let Some(violation) = report.violation {
            panic!("seed {seed}: {violation}\n  cargo run --release -p sim -- --suite backup --seed {seed}");
        }
    }
}

#[test]
fn offloaded_events_survive_faults() {
    const TIERING_SEEDS: [u64; 3] = [1, 2, 5];
    let scripts = TIERING_SEEDS.map(|seed| Suite::Tiering.plan(seed));
    for (seed, report) in TIERING_SEEDS.into_iter().zip(run_all(&scripts).expect("runs")) {
        if let Some(violation) = report.violation {
            panic!("seed {seed}: {violation}\n  cargo run --release -p sim -- --suite tiering --seed {seed}");
        }
    }
}

#[test]
fn disk_faults_lose_nothing() {
    let scripts = [1, 2, 3, 4].map(|seed| Suite::Disks.plan(seed));
    for (script, report) in scripts.iter().zip(run_all(&scripts).expect("runs")) {
        if let (Some(violation), seed) = (report.violation, script.seed) {
            panic!("seed {seed}: {violation}\n  cargo run --release -p sim -- --suite disks --seed {seed}");
        }
    }
}

#[test]
fn identical_nodes_form_one_cluster() {
    let scripts = [1, 2, 3, 4].map(|seed| Suite::Founding.plan(seed));
    let shapes = scripts.each_ref().map(|script| (script.nodes, script.founders));
    assert!([(3, 3), (5, 3), (5, 5)].iter().all(|shape| shapes.contains(shape)));
    for (script, report) in scripts.iter().zip(run_all(&scripts).expect("runs")) {
        if let (Some(violation), seed) = (report.violation, script.seed) {
            panic!("seed {seed}: {violation}\n  cargo run --release -p sim -- --suite founding --seed {seed}");
        }
    }
}

#[test]
fn same_seed_produces_identical_trace() {
    for seed in [2, 5] {
        let (one, other) = (run_isolated(&plan(seed), true), run_isolated(&plan(seed), true));
        let (one, other) = (one.expect("a run").trace_text, other.expect("a run").trace_text);
        assert!(one.lines().count() > 10_000);
        let differ = one.lines().zip(other.lines()).position(|(here, there)| here != there);
        assert_eq!(differ, None, "seed {seed}: the first line that differs");
        assert_eq!(one.len(), other.len());
    }
}

#[test]
fn burst_clients_are_acknowledged() {
    let acknowledged = |statements: &str| {
        let script = format!("nodes 1\nclients 1\nrest-ms 400\n---\n{statements}wait 1\n");
        let report = run_isolated(&script.parse().expect("a script"), false).expect("a run");
        assert_eq!(report.violation, None);
        report.acknowledged
    };
    assert!(acknowledged("burst 20 1000 100\n") > acknowledged("") + 50);
}
