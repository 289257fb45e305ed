//! Tests of the mapping from a source cluster's rows to local rows.

use proptest::prelude::*;

use super::migration_fixtures::{MockJq, from_version, install_notes, plan, split, table, with_rules};
use super::*;
use crate::command::imports::Imports;
use crate::command::tables::Tables;
use crate::command::write_path::WritePath;
use crate::limits::{LOOKUPS_MAX, MAPPED_ROWS_MAX, MAPPING_BYTES_MAX};
use crate::migration::model::journal::RowImage;
use crate::migration::model::mapping::{Lookup, MappedRow, MappedTable, Mapping, PatchedRow, TableMapping};

/// A jq interpreter that understands only JSON literals and `.`.
fn literals(program: &str, input: &str) -> CallOutcome {
    let output = match program {
        "[.\n]" => format!("[{input}]"),
        "[(true\n) | not\n]" => "[false]".to_owned(),
        "[(false\n) | not\n]" => "[true]".to_owned(),
        literal => literal.to_owned(),
    };
    CallOutcome::Done(output.into())
}

fn level_3() -> Run {
    Run::with_transform_at(Level(3))
}

fn with_context<T>(run: &Run, act: impl FnOnce(&mut Imports<'_>) -> T) -> T {
    let tables = Tables::of(run.machine.catalog(), "notes").unwrap();
    let mut applications = MockJq(literals);
    act(&mut Imports::new(WritePath::read_only(
        &tables,
        &run.rows,
        &mut applications,
        TimeMs(0),
        Index(0),
    )))
}

fn image(document: &str) -> RowImage {
    RowImage {
        shape: Shape(1),
        document: document.to_owned().into(),
        expires_at: Some(TimeMs(5000)),
    }
}

fn map(run: &Run, mapping: &Mapping, spec: &MigrationTable, document: &str) -> Result<Vec<MappedRow>, Misuse> {
    let position = 0;
    let table = MappedTable {
        mapping,
        spec,
        position,
        may_omit_fields: false,
    };
    with_context(run, |context| context.map_row(table, b"a", &image(document), &[]))
}

fn shown(rows: &[MappedRow]) -> Vec<String> {
    let text = String::from_utf8_lossy;
    let rows = rows
        .iter()
        .map(|row| format!("{}/{} {}", row.table, text(&row.key), text(&row.image.document)));
    rows.collect()
}

fn with_map(program: &str) -> Mapping {
    with_rules(TableMapping {
        map: program.into(),
        ..TableMapping::default()
    })
}

fn lookup(name: &str, key: &str) -> Lookup {
    Lookup {
        name: name.into(),
        table: "notes".into(),
        key: key.into(),
    }
}

/// Creates a cluster whose first version has the tables `notes` and `colors` in `shape`, and declares `moves`.
fn later_cluster(version: u32, shape: u16, moves: Vec<TableMove>) -> Run {
    let mut run = Run::at(Level(3));
    let manifest = Run::manifest(version, shape, if shape == 1 { &[] } else { &[1] });
    install_notes(&mut run, manifest, moves);
    run
}

#[test]
fn moves_split_arriving_rows() {
    let (run, notes) = (later_cluster(2, 1, split()), table("notes", "notes"));
    let (catalog, mapping) = (run.machine.catalog(), from_version(&run, 1).unwrap());
    assert_eq!(mapping.check(catalog, &plan(vec![notes.clone()])), Ok(()));
    let rows = map(&run, &mapping, &notes, r#"{"owner":"Ada","color":"red"}"#).unwrap();
    assert_eq!(
        shown(&rows),
        [r#"notes/a {"owner":"Ada"}"#, r#"colors/a {"color":"red"}"#]
    );
    assert!(
        rows.iter()
            .all(|row| row.patch.is_none() && row.image.expires_at == Some(TimeMs(5000)))
    );
    assert_eq!(shown(&map(&run, &mapping, &notes, "{}").unwrap()), ["notes/a {}"]);
    assert!(map(&run, &mapping, &notes, "5").is_err());

    assert_eq!(from_version(&run, 2), Ok(Mapping::default()));
    assert!(mapping.fits(catalog, "notes", Version(1)) && !mapping.fits(catalog, "notes", Version(2)));
}

#[test]
fn converted_split_has_no_inverse() {
    let (run, notes) = (later_cluster(2, 2, split()), table("notes", "notes"));
    let mapping = from_version(&run, 1).unwrap();
    let rows = map(&run, &mapping, &notes, r#"{"owner":"Ada"}"#).unwrap();
    assert_eq!(shown(&rows), [r#"notes/a {"holder":"Ada"}"#]);
    assert_eq!(rows[0].image.shape, Shape(2));
    assert_eq!(mapping.reverse(&[notes]).unwrap_err().len(), 2);
}

#[test]
fn dependent_generations_of_moves_are_refused() {
    let mut moves = split();
    moves[0].since = Version(3);
    let run = later_cluster(3, 1, moves);
    assert!(from_version(&run, 1).is_err());
    assert!(from_version(&run, 2).is_ok());
}

#[test]
fn reversing_twice_restores_the_mapping() {
    let filtered = TableMapping {
        filter: "true".into(),
        scope: Some(vec!["there/".into()]),
        reverse_scope: Some(vec!["back/".into()]),
        ..TableMapping::default()
    };
    let mapped = TableMapping {
        map: "there".into(),
        reverse_map: "back".into(),
        targets: vec!["lines".into()],
        ..filtered.clone()
    };
    let tables = vec![table("notes", "notes"), table("orders", "sales")];
    let mapping = Mapping {
        tables: vec![filtered, mapped],
        moves: split(),
        ..Mapping::default()
    };
    let (back_tables, back) = mapping.reverse(&tables).unwrap();
    let sources: Vec<&str> = back_tables.iter().map(|table| table.from.as_str()).collect();
    assert_eq!(sources, ["notes", "colors", "sales", "lines"]);
    assert!(back.tables.iter().all(|rules| rules.filter.is_empty()));
    assert!(
        back.target_tables(&plan(back_tables.clone()))
            .iter()
            .eq(["notes", "orders"])
    );
    assert_eq!(back.reverse(&back_tables), Ok((tables, mapping)));
}

#[test]
fn missing_inverses_are_reported() {
    let notes = || table("notes", "notes");
    let (mut transformed, mut sent) = (notes(), notes());
    (transformed.program, sent.command) = (".".into(), "put".into());
    let merged = [table("a", "c"), table("b", "c")];
    assert_eq!(Mapping::default().reverse(&[transformed, sent]).unwrap_err().len(), 2);
    assert!(Mapping::default().reverse(&merged).is_err());
    assert!(with_map(".").reverse(&[notes()]).is_err());

    let mut mapping = with_map(".");
    mapping.tables[0].reverse_map = ".".into();
    mapping.tables[0].lookups = vec![lookup("other", ".")];
    let (tables, back) = mapping.reverse(&[notes()]).unwrap();
    assert!(back.reverse(&tables).is_err());
}

proptest! {
    /// The original row depends only on the current parts, whatever the order of their writes and deletions.
    #[test]
    fn backward_parts_merge_in_any_order(steps in prop::collection::vec((0..2_usize, 0..3_usize), 1..12)) {
        const PARTS: [[Option<&str>; 3]; 2] = [
            [None, Some("{}"), Some(r#"{"owner":"Ada"}"#)],
            [None, Some(r#"{"color":"red"}"#), Some(r#"{"color":"blue"}"#)],
        ];
        let run = level_3();
        let forward = Mapping { moves: split(), ..Mapping::default() };
        let (tables, mapping) = forward.reverse(&[table("notes", "notes")]).unwrap();
        let (mut parts, mut target) = ([None::<MappedRow>, None], PatchedRow::default());
        for (part, choice) in steps {
            let after = PARTS[part][choice].map(|it| map(&run, &mapping, &tables[part], it).unwrap().remove(0));
            let before = std::mem::replace(&mut parts[part], after.clone());
            target = with_context(&run, |context| match (before, after) {
                (_, Some(after)) => context.apply_patch(&after, target),
                (Some(before), None) => context.remove_patch("notes", b"a", &before.patch.unwrap(), target),
                (None, None) => Ok(target),
            }).unwrap();
            prop_assert_eq!(target.image.is_some(), parts.iter().any(Option::is_some));
            let member = |image: Option<&RowImage>, name| {
                image.and_then(|image| crate::tables::model::json::member(&image.document, name).map(<[u8]>::to_vec))
            };
            for (part, name) in parts.iter().zip(["owner", "color"]) {
                prop_assert_eq!(member(target.image.as_ref(), name), member(part.as_ref().map(|it| &it.image), name));
            }
            prop_assert_eq!(target.image.as_ref().and_then(|it| it.expires_at).is_some(), parts[0].is_some());
        }
    }
}

#[test]
fn filter_and_empty_transform_skip_rows() {
    let (run, mut notes) = (level_3(), table("notes", "notes"));
    for (filter, rows) in [("true", 1), ("false", 0)] {
        let mapping = with_rules(TableMapping {
            filter: filter.into(),
            ..TableMapping::default()
        });
        let mapped = map(&run, &mapping, &notes, "{}").unwrap();
        assert_eq!(mapped.iter().filter(|row| !row.is_transformed).count(), rows);
    }
    for (program, rows) in [(" ", Some(0)), ("null", Some(0)), ("1", Some(1)), ("1,2", None)] {
        notes.program = program.into();
        let mapped = map(&run, &Mapping::default(), &notes, "{}");
        assert_eq!(mapped.ok().map(|rows| rows.len()), rows, "{program}");
    }
}

#[test]
fn map_outputs_are_validated() {
    let (run, notes) = (level_3(), table("notes", "notes"));
    let outputs = r#"{"document":1},null,{"document":null},{"key":"b","document":2,"expires_at_ms":null}"#;
    let rows = map(&run, &with_map(outputs), &notes, "{}").unwrap();
    assert_eq!(shown(&rows), ["notes/a 1", "notes/b 2"]);
    assert_eq!(
        [rows[0].image.expires_at, rows[1].image.expires_at],
        [Some(TimeMs(5000)), None]
    );
    let many = |rows: usize| {
        let rows = (0..rows).map(|key| format!(r#"{{"key":"{key}","document":1}}"#));
        rows.collect::<Vec<_>>().join(",")
    };
    assert!(map(&run, &with_map(&many(MAPPED_ROWS_MAX)), &notes, "{}").is_ok());
    for invalid in [
        &many(MAPPED_ROWS_MAX + 1),
        "1",
        r#"{"owner":"Ada"}"#,
        r#"{"document":1,"tabel":"notes"}"#,
        r#"{"document":1,"table":"colors"}"#,
        r#"{"document":1,"key":7}"#,
        r#"{"document":1,"key":""}"#,
        r#"{"document":1,"expires_at_ms":-1}"#,
        r#"{"document":1},{"document":2}"#,
        r#"{"document":{}},{"document":{},"fields":["a"]}"#,
        r#"{"document":1,"fields":["a"]}"#,
        r#"{"document":{},"fields":["a","/a/b"]}"#,
        r#"{"document":{},"fields":"a"}"#,
    ] {
        let result = map(&run, &with_map(invalid), &notes, "{}");
        assert!(matches!(result, Err(Misuse::Failed(_))), "{invalid}: {result:?}");
    }
}

#[test]
fn programs_receive_looked_up_documents() {
    let (run, spec) = (level_3(), table("notes", "notes"));
    let mapping = with_rules(TableMapping {
        lookups: vec![lookup("parent", r#""b""#), lookup("none", "null")],
        ..TableMapping::default()
    });
    let (mapping, spec, position) = (&mapping, &spec, 0);
    let (table, row) = (
        MappedTable {
            mapping,
            spec,
            position,
            may_omit_fields: false,
        },
        image("1"),
    );
    with_context(&run, |context| {
        assert_eq!(context.lookup_keys(table, b"a", &row), Ok(vec![Some("b".into()), None]));
        let payload = context.command_payload(table, b"a", Some(&row), &[Some("2".into()), None]);
        let expected = r#"{"key":"a","document":1,"lookup":{"parent":2,"none":null}}"#;
        assert_eq!(payload, Ok(Some(expected.into())));
    });
}

#[test]
fn invalid_mappings_are_refused() {
    let (run, plan) = (level_3(), plan(vec![table("notes", "notes")]));
    let is_valid = |change: &dyn Fn(&mut TableMapping)| {
        let mut mapping = with_map(".");
        change(&mut mapping.tables[0]);
        mapping.check(run.machine.catalog(), &plan).is_ok()
    };
    let lookups = |count: usize| (0..count).map(|name| lookup(&name.to_string(), ".")).collect();
    assert!(is_valid(&|rules| rules.lookups = lookups(LOOKUPS_MAX)));
    assert!(!is_valid(&|rules| rules.lookups = lookups(LOOKUPS_MAX + 1)));
    assert!(!is_valid(&|rules| rules.lookups = vec![lookup("twice", "."); 2]));
    assert!(!is_valid(&|rules| rules.targets = vec!["colors".into()]));
    assert!(!is_valid(&|rules| rules.filter = " ".repeat(MAPPING_BYTES_MAX)));
    let without_transform = later_cluster(2, 1, vec![]);
    assert!(with_map(".").check(without_transform.machine.catalog(), &plan).is_err());
}
