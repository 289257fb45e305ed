use std::time::Duration;

use bytes::Bytes;
use machine::manifest::CommandSpec;
use machine::{Failure, FailureCode, Index, Manifest, Version};

use super::*;

const NOW: TimeMs = TimeMs(1_000_000_000);
const AN_HOUR_LATER: TimeMs = TimeMs(NOW.0 + 3_600_000);
static APPLIED: Outcome = Outcome::Applied(Bytes::new());

/// Returns a manifest with the commands `c000`, `c001` and so on.
fn manifest(commands: usize) -> Manifest {
    let command = |number| CommandSpec {
        name: format!("c{number:03}"),
        versions: vec![1],
    };
    Manifest {
        application: "shop".into(),
        version: Version(1),
        about: String::new(),
        commands: (0..commands).map(command).collect(),
        queries: Vec::new(),
        tables: Vec::new(),
        streams: Vec::new(),
    }
}

fn run<'a>(manifest: &'a Manifest, command: &'a str, time: TimeMs, outcome: &'a Outcome) -> CommandRun<'a> {
    CommandRun {
        manifest,
        command,
        index: Index(7),
        time,
        outcome,
    }
}

fn timing(micros: u64, weight: u32) -> Option<Timing> {
    let took = Duration::from_micros(micros);
    Some(Timing { took, weight })
}

#[test]
fn percentiles_are_weighted_upper_bounds() {
    for micros in [0, 3, 4, 7, 8, 100, 65_535, 20_000_000] {
        let (metrics, shop) = (CommandMetrics::default(), manifest(1));
        for timing in [timing(micros, 17), timing(u64::MAX, 1), timing(u64::MAX, 1)] {
            metrics.record(run(&shop, "c000", NOW, &APPLIED), 0, timing, "");
        }
        let summary = &metrics.summaries("shop", NOW).commands[0];
        assert!(
            (micros + 1..=micros * 5 / 4 + 1).contains(&summary.p50_us.unwrap()),
            "{micros}"
        );
        assert_eq!(summary.p99_us, Some(1 << 25));
    }
}

#[test]
fn undeclared_names_share_one_series() {
    let (metrics, shop) = (CommandMetrics::default(), manifest(1));
    for number in 0..1000 {
        metrics.record(run(&shop, &format!("x{number}"), NOW, &APPLIED), 0, None, "");
    }
    let commands = metrics.summaries("shop", NOW).commands.into_iter();
    let found: Vec<_> = commands.map(|it| (it.command, it.runs, it.p50_us)).collect();
    assert_eq!(found, [(None, 1000, None)]);
}

#[test]
fn series_are_limited_until_they_expire() {
    let (metrics, shop) = (CommandMetrics::default(), manifest(SERIES_MAX + 1));
    for command in &shop.commands {
        metrics.record(run(&shop, &command.name, NOW, &APPLIED), 0, None, "line");
    }
    let state = |now| {
        let recent = metrics.summaries("shop", now);
        (
            recent.commands.len(),
            metrics.lines("shop", now).len(),
            recent.is_truncated,
        )
    };
    assert_eq!(state(NOW), (SERIES_MAX, SERIES_MAX, true));
    assert_eq!(state(AN_HOUR_LATER), (0, 0, false));
    metrics.record(
        run(&shop, &shop.commands[SERIES_MAX].name, AN_HOUR_LATER, &APPLIED),
        0,
        None,
        "",
    );
    assert_eq!(state(AN_HOUR_LATER), (1, 0, false));
}

#[test]
fn busy_command_forgets_old_windows() {
    let (metrics, shop) = (CommandMetrics::default(), manifest(1));
    for minute in 0..180 {
        metrics.record(run(&shop, "c000", TimeMs(minute * 60_000), &APPLIED), 0, None, "");
    }
    assert_eq!(metrics.summaries("shop", TimeMs(179 * 60_000)).commands[0].runs, 60);
}

#[test]
fn lines_do_not_displace_failures() {
    let (metrics, shop) = (CommandMetrics::default(), manifest(1));
    let failed = Outcome::Failed(Failure::new(FailureCode::Trapped, "broken"));
    metrics.record(run(&shop, "c000", NOW, &failed), 0, None, "");
    let logged = "line\n".repeat(100) + &"€".repeat(1000);
    metrics.record(run(&shop, "c000", NOW, &APPLIED), 0, None, &logged);
    let found = metrics.lines("shop", NOW);
    assert_eq!(found.len(), LINES_MAX + 1);
    assert_eq!(found[0].text, "€".repeat(lines::LINE_BYTES_MAX / 3) + "…");
    assert_eq!(found[LINES_MAX].failure, Some(FailureCode::Trapped));
}

#[test]
fn recording_does_not_allocate() {
    let (metrics, shop) = (CommandMetrics::default(), manifest(1));
    let record = |_| metrics.record(run(&shop, "c000", NOW, &APPLIED), 0, timing(5, 1), "line");
    (0..LINES_MAX).for_each(record);
    let before = crate::allocations::calls();
    (0..1000).for_each(record);
    assert_eq!(crate::allocations::calls(), before);
}
