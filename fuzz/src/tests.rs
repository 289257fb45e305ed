//! Runs the saved inputs of each target without a fuzzer.

use std::io::Read;

fn run_saved_inputs(name: &str, target: fn(&[u8])) {
    let compressed = std::fs::File::open(format!("{}/inputs/{name}.tar.zst", env!("CARGO_MANIFEST_DIR"))).unwrap();
    let mut archive = tar::Archive::new(ruzstd::decoding::StreamingDecoder::new(compressed).unwrap());
    let mut count = 0;
    for input in archive.entries().unwrap() {
        let (mut input, mut bytes) = (input.unwrap(), Vec::new());
        input.read_to_end(&mut bytes).unwrap();
        let ran = std::panic::catch_unwind(|| target(&bytes));
        assert!(ran.is_ok(), "{name} fails on {}", input.path().unwrap().display());
        count += 1;
    }
    assert!(count > 1, "{name} has no inputs");
}

macro_rules! kept {
    ($($target:ident),*) => {$(
        #[test]
        fn $target() {
            run_saved_inputs(stringify!($target), crate::$target);
        }
    )*};
}

kept!(
    backups,
    certificates,
    client_frames,
    http,
    kafka,
    manifests,
    modules,
    peer_frames,
    recordings
);
