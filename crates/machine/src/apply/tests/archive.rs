//! Tests that old versions move from the catalog to the archive, and remain readable.

use super::level::enable;
use super::*;
use crate::limits::RECENT_VERSIONS_RETAINED;
use crate::state::system::ARCHIVE_TABLE;

const NEWEST: u32 = 30;

fn configured(version: u32) -> Contract {
    Contract {
        config: format!(r#"{{"padding":"{version:01000}"}}"#),
        ..Contract::default()
    }
}

fn switch(run: &mut Run, manifest: Manifest, contract: Contract, finalize: bool) -> ChangeId {
    let plan = PlanApplication {
        manifest,
        code: Code::Native,
        finalize,
    };
    let safeguards = Safeguards {
        contract: Some(Box::new(contract)),
        allow_breaking: Some("a test".into()),
        ..Safeguards::default()
    };
    let decision = run.control(Body::PlanWithSafeguards(PlanWithSafeguards { plan, safeguards }));
    let Decision::Planned(change) = decision else {
        panic!("{decision:?}");
    };
    run.ready(1, change);
    run.ready(2, change);
    assert_eq!(run.step(change, Step::Switch), "done");
    change
}

fn upgrade_through(run: &mut Run, versions: std::ops::RangeInclusive<u32>) {
    for version in versions {
        switch(run, Run::manifest(version, 1, &[]), configured(version), true);
    }
}

fn in_catalog(run: &Run) -> Vec<u32> {
    let versions = run.machine.catalog().applications["notes"].versions.keys();
    versions.map(|version| version.0).collect()
}

fn archived(run: &Run, version: u32) -> Option<ArchivedVersion> {
    let read = ArchivedVersion::read("notes", Version(version));
    match run
        .machine
        .read(&read, &run.rows, &mut Notes::default(), &mut Notes::default())
    {
        Ok(ReadValue::Document(row)) => row.map(|row| ArchivedVersion::from_bytes(&row).unwrap()),
        other => panic!("{other:?}"),
    }
}

fn refusal(decision: &Decision) -> &'static str {
    match decision {
        Decision::Refused { code, .. } => code,
        other => panic!("{other:?}"),
    }
}

#[test]
fn catalog_does_not_grow_with_versions() {
    let mut run = Run::at(Level(3));
    upgrade_through(&mut run, 1..=NEWEST);
    let catalog = run.machine.catalog();
    let application = &catalog.applications["notes"];
    let counts = [
        application.versions.len(),
        application.history.len(),
        catalog.contracts["notes"].len(),
    ];
    assert_eq!(counts, [RECENT_VERSIONS_RETAINED; 3]);
    assert!(catalog.upgrades().all(|(.., upgrade)| upgrade.tables_before.is_empty()));
    assert_eq!(Catalog::from_bytes(&catalog.to_bytes()).as_ref(), Ok(&**catalog));
    assert_eq!(run.machine.digest().rows, run.summed());
}

#[test]
fn level_raise_archives_without_losing_a_version() {
    let mut run = Run::at(Level(2));
    upgrade_through(&mut run, 1..=NEWEST);
    let before = run.machine.catalog().applications["notes"].clone();
    assert_eq!((before.versions.len(), archived(&run, 1)), (NEWEST as usize, None));
    enable(&mut run, Feature::VersionArchive);
    assert_eq!(in_catalog(&run).len(), RECENT_VERSIONS_RETAINED);
    for (index, version) in before.history {
        let expected = ArchivedVersion {
            version: before.versions[&version].clone(),
            contract: Some(configured(version.0)),
            switches: vec![index],
        };
        let is_archived = !in_catalog(&run).contains(&version.0);
        assert_eq!(archived(&run, version.0), is_archived.then_some(expected));
    }
}

#[test]
fn archived_shapes_and_streams_still_count() {
    let mut run = Run::at(Level(3));
    upgrade_through(&mut run, 1..=1);
    run.outcome("put", "a one");
    for version in 2..=NEWEST {
        let mut manifest = Run::manifest(version, 1, &[]);
        manifest.tables[0].name = "other".into();
        manifest.streams.clear();
        switch(&mut run, manifest, Contract::default(), true);
    }
    assert!(archived(&run, 1).is_some());
    let catalog = run.machine.catalog();
    assert!(catalog.has_stream("notes.log") && catalog.streams().eq(["notes.log"]));
    assert_eq!(catalog.last_with_table("notes", "notes"), Some(Version(1)));
    assert_eq!(refusal(&run.plan(NEWEST + 1, 2, &[])), "shape_not_converted");
    switch(&mut run, Run::manifest(NEWEST + 1, 2, &[1]), Contract::default(), true);
    assert!(next_batch(run.machine.catalog(), "notes", 1).is_some());
    assert_eq!(run.outcome("put", "a two"), "applied 2/one");
}

#[test]
fn active_version_outlasts_reverted_ones() {
    let mut run = Run::at(Level(3));
    upgrade_through(&mut run, 1..=1);
    let change = switch(&mut run, Run::manifest(2, 2, &[1]), Contract::default(), false);
    run.outcome("put", "a two");
    run.step(change, Step::Revert);
    for version in 5..=NEWEST {
        let change = switch(&mut run, Run::manifest(version, 1, &[2]), Contract::default(), false);
        run.step(change, Step::Revert);
    }
    assert!(in_catalog(&run).contains(&1) && archived(&run, 5).is_some());
    assert_eq!(run.outcome("put", "a three"), "applied two");
    assert_eq!(refusal(&run.plan(5, 1, &[2])), "version_reused");
}

#[test]
fn newest_version_with_a_downcast_stays() {
    let mut run = Run::with_transform();
    enable(&mut run, Feature::VersionArchive);
    for version in 1..=2 {
        let mut contract = Contract::default();
        contract.events.versions.insert("notes.log".into(), 2);
        contract.events.downcasts.push(Downcast {
            stream: "notes.log".into(),
            from: 2,
            to: 1,
            program: ".".into(),
        });
        switch(&mut run, Run::manifest(version + 1, 1, &[]), contract, true);
    }
    upgrade_through(&mut run, 4..=NEWEST);
    assert_eq!(in_catalog(&run)[..2], [3, NEWEST + 1 - RECENT_VERSIONS_RETAINED as u32]);
    assert!(run.machine.catalog().downcast_chain("notes.log", 2, 1).is_some());
}

#[test]
fn purge_deletes_the_archive() {
    let mut run = Run::at(Level(3));
    upgrade_through(&mut run, 1..=NEWEST);
    run.remove("notes", "");
    assert!(archived(&run, 1).is_some());
    run.purge();
    assert!(run.rows.rows.keys().all(|(table, _)| *table != ARCHIVE_TABLE));
    assert!(matches!(run.plan(1, 1, &[]), Decision::Planned(_)));
}
