//! The fjall backend after failed syncs, lost files and panics.

use std::fs::{self, File};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::UNIX_EPOCH;

use super::*;

fn one_row() -> Vec<Write> {
    vec![(TableId(1), key("a"), Some(row(1, "one")))]
}

#[test]
fn open_rewrites_existing_files() {
    let directory = tempfile::tempdir().unwrap();
    fjall(directory.path()).write(one_row()).unwrap();
    // fjall never modifies its format marker, so a new modification time shows that the rewrite ran.
    let marker = File::options()
        .write(true)
        .open(directory.path().join("version"))
        .unwrap();
    marker.set_modified(UNIX_EPOCH).unwrap();
    let backend = fjall(directory.path());
    assert_ne!(marker.metadata().unwrap().modified().unwrap(), UNIX_EPOCH);
    assert_eq!(backend.get(TableId(1), b"a").unwrap(), Some(row(1, "one")));

    marker.set_modified(UNIX_EPOCH).unwrap();
    let second = FjallBackend::open(directory.path(), DiskOptions::default());
    assert!(matches!(second, Err(Error::Store { .. })));
    assert_eq!(
        marker.metadata().unwrap().modified().unwrap(),
        UNIX_EPOCH,
        "the store is in use"
    );
}

#[test]
fn missing_journal_is_damage() {
    let directory = tempfile::tempdir().unwrap();
    fjall(directory.path()).write(one_row()).unwrap();
    fs::remove_file(directory.path().join("0.jnl")).unwrap();
    let opened = FjallBackend::open(directory.path(), DiskOptions::default());
    assert!(matches!(opened, Err(Error::Damaged { .. })));
}

#[test]
fn visitor_panic_is_not_damage() {
    let directory = tempfile::tempdir().unwrap();
    let backend = fjall(directory.path());
    backend.write(one_row()).unwrap();
    let propagates = |scan: &dyn Fn() -> bool| catch_unwind(AssertUnwindSafe(scan)).is_err();
    let (table, view) = (TableId(1), backend.view());
    assert!(propagates(&|| backend
        .scan(table, b"", None, false, &mut |_, _| panic!())
        .is_ok()));
    assert!(propagates(&|| backend
        .walk(table, b"", None, false, &mut |_, _| panic!())
        .is_ok()));
    assert!(propagates(&|| view
        .scan(table, b"", None, false, &mut |_, _| panic!())
        .is_ok()));
    assert!(propagates(&|| view.rows(&mut |_, _, _| panic!()).is_ok()));
}
