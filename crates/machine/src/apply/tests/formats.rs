//! Tests of the formats that streams record, of their protected readers, and of continued topics.

use super::events::{STREAM, code, events};
use super::*;
use crate::formats::{FormatOptions, Replacement};
use crate::kafka::{Committed, GroupStep, Operation, Source, TopicStep};

fn guarded() -> Safeguards {
    Safeguards {
        revert_on_trap: true,
        ..Safeguards::default()
    }
}

fn with_options(formats: FormatOptions) -> Safeguards {
    Safeguards {
        formats,
        ..Safeguards::default()
    }
}

fn continuing(topic: &str) -> Safeguards {
    with_options(FormatOptions {
        continued: [(STREAM.to_owned(), topic.to_owned())].into(),
        ..FormatOptions::default()
    })
}

impl Run {
    fn with_formats() -> Run {
        Run::with_transform_at(LEVEL_MAX)
    }

    /// Returns every event as a reader of version 1 receives it after a restart, or `?` if it has no downcast.
    fn in_version_1(&mut self) -> String {
        self.machine.save(&mut self.rows);
        let catalog = Machine::load(&self.rows).unwrap().catalog().clone();
        let stored = self.rows.events.iter().filter(|(stream, _)| stream == STREAM);
        let values = stored.map(|(_, event)| {
            let value = match catalog.downcast_chain_at(STREAM, event.offset, event.version, 1) {
                _ if event.version == 1 => event.value.clone(),
                Some(chain) => chain
                    .convert(&event.value, &mut Notes::default())
                    .unwrap_or("failed".into()),
                None => "?".into(),
            };
            String::from_utf8_lossy(&value).into_owned()
        });
        Vec::from_iter(values).join(" ")
    }

    fn commit_in(&mut self, topic: &str, offset: Option<u64>) {
        let committed = Committed {
            topic: topic.into(),
            partition: 0,
            offset: offset.map(Offset),
            metadata: "m".into(),
        };
        let step = GroupStep::Commit {
            by: None,
            offsets: vec![committed],
        };
        assert_eq!(
            self.operate(Operation::Group {
                group: "g".into(),
                step
            })
            .map(drop),
            Ok(())
        );
    }

    fn reader_versions(&self) -> Vec<u16> {
        self.machine
            .catalog()
            .versioned_readers(STREAM)
            .map(|it| it.version)
            .collect()
    }

    /// Leaves an event of a reverted version 2, whose downcasts are `casts`.
    fn after_revert(casts: &[(u16, u16, &str)]) -> Run {
        let mut run = Run::with_formats();
        run.outcome("put", "a one");
        let change = run.emitting(2, events(2, casts), Safeguards::default());
        run.outcome("put", "a two");
        assert_eq!(run.step(change, Step::Revert), "done");
        run
    }
}

#[test]
fn reused_event_version_keeps_earlier_downcasts() {
    let mut run = Run::after_revert(&[(2, 1, "!")]);
    run.emitting(3, events(2, &[(2, 1, "#")]), Safeguards::default());
    run.outcome("put", "a three");
    assert_eq!(run.in_version_1(), "one two! three#");
    let ranges = run.machine.catalog().formats_of(STREAM).into_owned();
    let ranges = Vec::from_iter(
        ranges
            .iter()
            .map(|it| (it.start.0, it.event_version, it.releases.map(|it| it.0.0))),
    );
    assert_eq!(
        ranges,
        [(0, Some(1), Some(1)), (1, Some(2), Some(2)), (2, Some(2), Some(3))]
    );
    run.control(Body::TrimStreams(TrimStreams {
        starts: [(STREAM.to_owned(), Offset(2))].into(),
    }));
    assert_eq!(run.machine.catalog().formats_of(STREAM).len(), 1);
}

#[test]
fn hotfix_adds_missing_downcast() {
    let mut run = Run::after_revert(&[]);
    assert_eq!(run.in_version_1(), "one ?");
    let hotfix = run.emitting(3, events(1, &[(2, 1, "!")]), Safeguards::default());
    assert_eq!(run.step(hotfix, Step::Revert), "done");
    assert_eq!(run.in_version_1(), "one two!");
}

#[test]
fn replacement_corrects_only_selected_range() {
    let mut run = Run::after_revert(&[(2, 1, "fail")]);
    run.emitting(3, events(2, &[(2, 1, "#")]), Safeguards::default());
    run.outcome("put", "a three");
    let replacing = |offset| {
        let replacements = vec![Replacement {
            stream: STREAM.into(),
            offset: Some(Offset(offset)),
        }];
        with_options(FormatOptions {
            replacements,
            ..FormatOptions::default()
        })
    };
    assert_eq!(
        code(&run.plan_emitting(4, events(2, &[(2, 1, "!")]), replacing(0))),
        "plan_contradicts_itself"
    );
    assert_eq!(run.in_version_1(), "one failed three#");
    run.emitting(4, events(2, &[(2, 1, "!")]), replacing(1));
    assert_eq!(run.in_version_1(), "one two! three#");
}

#[test]
fn unchanged_event_version_inherits_downcasts() {
    let mut run = Run::with_formats();
    run.commit_in("notes.log.v1", Some(0));
    run.emitting(2, events(2, &[(2, 1, "!")]), Safeguards::default());
    run.outcome("put", "a two");
    run.emitting(3, events(2, &[]), Safeguards::default());
    run.outcome("put", "a three");
    assert_eq!(run.in_version_1(), "two! three!");
}

#[test]
fn revert_restores_inherited_downcasts() {
    for (emitted, program) in [(2, "#"), (3, "#"), (2, "fail")] {
        let mut run = Run::with_formats();
        run.commit_in("notes.log.v1", Some(0));
        run.emitting(2, events(2, &[(2, 1, "!")]), Safeguards::default());
        run.emitting(3, events(2, &[]), Safeguards::default());
        let change = run.emitting(4, events(emitted, &[(emitted, 1, program)]), guarded());
        if program != "fail" {
            assert_eq!(run.step(change, Step::Revert), "done");
        }
        run.outcome("put", "a two");
        assert_eq!(run.in_version_1(), "two!", "{emitted} {program}");
    }
}

#[test]
fn pin_counts_inherited_downcasts_of_revert_target() {
    let mut run = Run::with_formats();
    run.emitting(2, events(2, &[(2, 1, "!")]), Safeguards::default());
    let change = run.emitting(3, events(2, &[]), Safeguards::default());
    assert_eq!(run.step(change, Step::Finalize), "done");
    run.emitting(4, events(2, &[]), Safeguards::default());
    assert!(matches!(run.pin("c", Some(1)), Decision::Done { .. }));
}

#[test]
fn level_raise_freezes_serving_downcasts() {
    let mut run = Run::with_transform_at(Level(4));
    assert_eq!(
        code(&run.plan_emitting(2, events(1, &[(2, 1, "!")]), Safeguards::default())),
        "manifest_invalid"
    );
    let change = run.emitting(2, events(2, &[(2, 1, "!")]), Safeguards::default());
    run.outcome("put", "a two");
    assert_eq!(run.step(change, Step::Revert), "done");
    level::enable(&mut run, Feature::StreamFormats);
    run.emitting(3, events(2, &[(2, 1, "#")]), Safeguards::default());
    run.outcome("put", "a three");
    assert_eq!(run.in_version_1(), "two! three#");
}

#[test]
fn addition_to_unrecorded_events_is_a_warning() {
    for (has_emitted, count) in [(false, 0), (true, 1)] {
        let mut run = Run::with_transform_at(crate::Level(4));
        run.outcome("put", "a one");
        if has_emitted {
            let change = run.emitting(2, events(2, &[]), Safeguards::default());
            assert_eq!(run.step(change, Step::Revert), "done");
        }
        let safeguards = Safeguards {
            contract: Some(Box::new(crate::Contract {
                events: events(2, &[(2, 1, "!")]),
                ..crate::Contract::default()
            })),
            ..Safeguards::default()
        };
        let manifest = Run::manifest(3, 1, &[]);
        let warnings = crate::change::stream_warnings(run.machine.catalog(), &manifest, &safeguards, &|_| Offset(1));
        assert_eq!(warnings.len(), count);
    }
}

#[test]
fn latest_commit_protects_its_version() {
    let mut run = Run::with_formats();
    run.commit_in("notes.log.v1", Some(0));
    assert_eq!(
        code(&run.plan_emitting(2, events(2, &[]), Safeguards::default())),
        "events_unserved"
    );
    run.commit_in("notes.log.v2", Some(0));
    assert_eq!(run.reader_versions(), [2]);
    run.commit_in(STREAM, Some(0));
    assert_eq!(run.reader_versions(), [0; 0]);
    run.commit_in("notes.log.v1", Some(0));
    run.commit_in("notes.log.v1", None);
    assert!(run.machine.catalog().read_versions.is_empty());
    run.commit_in("notes.log.v1", Some(0));
    let breaking = Safeguards {
        allow_breaking: Some("g is retired".into()),
        ..guarded()
    };
    run.emitting(2, events(2, &[]), breaking);
    run.outcome("put", "a two");
    assert_eq!(run.in_version_1(), "?");
}

#[test]
fn commit_under_another_name_ignores_pin() {
    let mut run = Run::with_formats();
    run.pin("g", Some(1));
    for (topic, count) in [
        ("notes.log.v1", 0),
        (STREAM, 1),
        ("notes.log.v2", 1),
        ("notes.log.v1", 0),
    ] {
        run.commit_in(topic, Some(0));
        assert_eq!(run.machine.catalog().ignored_pins().count(), count, "{topic}");
    }
}

#[test]
fn failing_downcast_reverts_guarded_upgrade() {
    for (has_reader, safeguards, active, read) in [
        (true, guarded(), 1, "two"),
        (false, guarded(), 2, "failed"),
        (true, Safeguards::default(), 2, "failed"),
    ] {
        let mut run = Run::with_formats();
        if has_reader {
            run.commit_in("notes.log.v1", Some(0));
        }
        run.emitting(2, events(2, &[(2, 1, "fail")]), safeguards);
        run.outcome("put", "a two");
        assert_eq!(
            run.machine.catalog().applications["notes"].active,
            Some(Version(active))
        );
        assert_eq!(run.in_version_1(), read);
    }
}

#[test]
fn reverting_command_gets_previous_format() {
    let mut run = Run::with_formats();
    run.commit_in("notes.log.v1", Some(0));
    run.emitting(2, events(2, &[(2, 1, "!")]), Safeguards::default());
    run.emitting(3, events(2, &[(2, 1, "fail")]), guarded());
    run.outcome("put", "a two");
    assert_eq!(run.in_version_1(), "two!");
}

#[test]
fn topic_that_hides_new_stream_is_rejected() {
    for (topic, expected) in [
        (STREAM, "topic_exists"),
        ("notes.log.v2", "topic_exists"),
        ("notes.logs", "done"),
    ] {
        let mut run = Run::at(LEVEL_MAX);
        assert_eq!(run.create(topic, 1, &[]), "done");
        assert_eq!(code(&run.plan(1, 1, &[])), expected, "{topic}");
    }
    let mut run = Run::at(Level(4));
    run.create(STREAM, 1, &[]);
    run.switched(1, 1, &[]);
    assert_eq!(
        Vec::from_iter(run.machine.catalog().hidden_streams()),
        [(STREAM, STREAM)]
    );
    level::enable(&mut run, Feature::ContinuedTopics);
    assert_eq!(code(&run.plan(2, 1, &[])), "done");
}

#[test]
fn only_simple_topic_can_be_continued() {
    let mut run = Run::at(LEVEL_MAX);
    run.create("wide", 2, &[]);
    run.create("compact", 1, &[("cleanup.policy", "compact")]);
    run.create("t", 1, &[]);
    for (topic, version) in [("wide", 1), ("compact", 1), ("missing", 1), ("t", 2)] {
        assert_eq!(
            code(&run.plan_emitting(1, events(version, &[]), continuing(topic))),
            "topic_invalid",
            "{topic}"
        );
    }
    let Decision::Planned(change) = run.plan_emitting(1, events(1, &[]), continuing("t")) else {
        panic!("the plan was rejected");
    };
    assert_eq!(run.topic("t", TopicStep::Delete), "change_running");
    assert_eq!(run.step(change, Step::Abort), "done");
    assert_eq!(run.topic("t", TopicStep::Delete), "done");
}

#[test]
fn stream_continues_offsets_and_groups() {
    let mut run = Run::at(LEVEL_MAX);
    run.create("t", 1, &[]);
    let producer = run.operate(Operation::NewProducer).unwrap();
    assert_eq!(run.operate(super::kafka::batch(producer, 0, 0)), Ok(0));
    run.commit_in("t", Some(1));
    let partition = run.machine.catalog().topics["t"].stream(0);
    run.emitting(1, events(1, &[]), continuing("t"));
    assert!(run.operate(super::kafka::batch(producer, 0, 2)).is_err());
    run.outcome("put", "a one");
    assert_eq!(run.machine.streams()[STREAM], Offset(3));
    assert_eq!(
        run.machine.catalog().source("t"),
        Some(Source::Stream {
            stream: STREAM,
            version: Some(1)
        })
    );
    assert_eq!(
        run.machine.consumers().get(STREAM, "g").map(|it| it.offset),
        Some(Offset(1))
    );
    assert_eq!(run.reader_versions(), [1]);
    let widen = TopicStep::Alter {
        partitions: Some(2),
        configs: BTreeMap::new(),
    };
    assert_eq!(run.topic("t", widen), "topic_invalid");
    for (before, starts) in [(1, [1, 2]), (3, [2, 3])] {
        run.control(Body::TrimStreams(TrimStreams {
            starts: [(STREAM.to_owned(), Offset(before))].into(),
        }));
        assert_eq!(
            [&*partition, STREAM].map(|it| run.machine.stream_starts()[it].0),
            starts
        );
    }
    run.remove("notes", "");
    run.purge();
    let catalog = run.machine.catalog();
    assert!(catalog.source("t").is_none() && catalog.stream_formats.is_empty() && catalog.read_versions.is_empty());
}

fn declaring(events: EventContract) -> Safeguards {
    let contract = Some(Box::new(Contract {
        events,
        ..Contract::default()
    }));
    Safeguards {
        contract,
        ..Safeguards::default()
    }
}

#[test]
fn warning_names_the_levels_remedy() {
    for (level, remedy) in [(Level(4), "raise the level"), (LEVEL_MAX, "--replace-downcasts")] {
        let mut run = Run::with_transform_at(level);
        run.emitting(2, events(2, &[(2, 1, "!")]), Safeguards::default());
        run.outcome("put", "a two");
        let (manifest, safeguards) = (Run::manifest(3, 1, &[]), declaring(events(2, &[(2, 1, "#")])));
        let warnings = crate::change::stream_warnings(run.machine.catalog(), &manifest, &safeguards, &|_| Offset(1));
        assert!(warnings.concat().contains(remedy), "{warnings:?}");
    }
}

#[test]
fn later_downcast_is_located_below_level_5() {
    for (level, is_located) in [(Level(4), true), (LEVEL_MAX, false)] {
        let plan = PlanApplication {
            manifest: Run::manifest(2, 1, &[]),
            code: Code::Native,
            finalize: false,
        };
        let (run, safeguards) = (Run::with_transform_at(level), declaring(events(1, &[(2, 1, "!")])));
        let pointer = crate::change::locate_failure(run.machine.catalog(), &plan, &safeguards, "contract");
        assert_eq!(pointer.is_some(), is_located, "{pointer:?}");
    }
}
