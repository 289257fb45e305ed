//! Tests of upgrades between the plan of a migration and its first page.

use super::*;

/// Activates a version that moves the field `color` to a new table.
fn upgrade_with_moves(run: &mut Run) {
    let mut moves = split();
    moves[1].to = "archive".into();
    let mut manifest = Run::manifest(2, 1, &[]);
    manifest.tables.push(TableSpec {
        name: "archive".into(),
        ..manifest.tables[0].clone()
    });
    install_notes(run, manifest, moves);
}

#[test]
fn upgrade_without_moves_continues() {
    let mut pair = with_rows(&["a 1"]);
    pair.start(true);
    for run in [&mut pair.source, &mut pair.target] {
        install_notes(run, Run::manifest(2, 1, &[]), Vec::new());
    }
    pair.catch_up();
    pair.assert_mirrored(0);
}

#[test]
fn new_moves_in_the_target_block() {
    let mut pair = with_rows(&[r#"a {"color":"red"}"#]);
    pair.start(true);
    upgrade_with_moves(&mut pair.target);
    pair.assert_blocked();
}

#[test]
fn obsolete_moves_block() {
    let mut pair = with_rows(&[r#"a {"color":"red"}"#]);
    upgrade_with_moves(&mut pair.target);
    pair.mapping = from_version(&pair.target, 1).unwrap();
    pair.start(true);
    upgrade_with_moves(&mut pair.source);
    pair.assert_blocked();
}

#[test]
fn new_shape_blocks_a_transform() {
    let mut pair = with_rows(&[r#"a {"owner":1}"#]);
    pair.tables[0].program = "strict".into();
    pair.start(true);
    install_notes(&mut pair.source, Run::manifest(2, 2, &[1]), Vec::new());
    pair.assert_blocked();
}

#[test]
fn moves_block_a_reverse_migration() {
    for (is_source, has_gap) in [(false, false), (true, false), (true, true)] {
        let mut pair = with_rows(&[r#"a {"color":"red"}"#]);
        pair.migrate(true);
        pair.switch();
        pair.options.mirrors_source = true;
        pair.start(true);
        if has_gap {
            write(&mut pair.source, &["b {}"]);
            pair.trim_journal();
            pair.step();
        }
        upgrade_with_moves(if is_source { &mut pair.source } else { &mut pair.target });
        pair.assert_blocked();
    }
}

#[test]
fn removed_table_blocks_a_rescan() {
    for has_gap in [false, true] {
        let mut pair = with_rows(&["a 1"]);
        pair.migrate(true);
        pair.switch();
        pair.options.mirrors_source = true;
        pair.start(true);
        if has_gap {
            write(&mut pair.source, &["b 2"]);
            pair.trim_journal();
            pair.step();
        } else {
            pair.resynchronize(false, false);
        }
        let (change, (request, mut page)) = (pair.change, pair.read_page().unwrap());
        page.tables[0] = None;
        page.changes.clear();
        let decision = pair.propose(Replicate::Page { change, request, page });
        assert_eq!(refusal(decision), "migration_invalid");
        assert_eq!(rows(&pair.target, "notes"), ["a 1"]);
    }
}
