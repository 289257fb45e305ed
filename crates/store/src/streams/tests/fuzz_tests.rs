//! Fuzz test: a stream with corrupted files returns either its original events or an error.

use proptest::prelude::*;

use super::*;
use crate::mutations::{cases, mutated};

fn written() -> Vec<(PathBuf, Vec<u8>)> {
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    let _within = runtime.enter();
    let disk = CrashDisk::default();
    let mut streams = open(&disk, &[]).unwrap();
    fill(&mut streams, STREAM, 300);
    drop(streams);
    files(&disk)
}

fn tampered() -> impl Strategy<Value = (PathBuf, Vec<u8>)> {
    let files = written();
    (0..files.len()).prop_flat_map(move |which| {
        let (path, bytes) = files[which].clone();
        mutated(vec![bytes]).prop_map(move |bytes| (path.clone(), bytes))
    })
}

proptest! {
    #![proptest_config(cases(300))]

    #[test]
    fn corrupted_stream_never_returns_wrong_events((path, bytes) in tampered(), end in 0..301_u64) {
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let _within = runtime.enter();
        let disk = CrashDisk::default();
        for (name, original) in written() {
            let directory = name.parent().unwrap();
            disk.environment().disk.create_dir_all(directory).unwrap();
            disk.set(&name, original);
        }
        disk.set(&path, bytes);
        // The state records a stream only after its first event.
        let positions = [(STREAM, end)];
        let Ok(mut streams) = open(&disk, &positions[usize::from(end == 0)..]) else { return Ok(()) };
        let reader = streams.reader();
        let expected = expected(0..300);
        let mut from = Offset(0);
        loop {
            let Ok(Some(page)) = reader.read(STREAM, from, 2000) else { break };
            let Some(last) = page.events.last() else { break };
            let range = page.events[0].offset.0 as usize..=last.offset.0 as usize;
            prop_assert_eq!(Some(&page.events[..]), expected.get(range), "wrong events after {:?} was modified", &path);
            from = Offset(last.offset.0 + 1);
        }
        // The recovered stream accepts new events.
        fill(&mut streams, STREAM, end + 3);
    }
}
