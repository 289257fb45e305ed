//! The committed TypeScript ledger. `cargo xtask typescript` has the tests that need Node.js.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;

use crate::binary::{program, run};
use crate::releases::{V0_1_0, V0_2_0, V0_3_0, V0_4_0};

const LEDGER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/bundled/ledger-typescript");

/// Checks that the TypeScript ledger reproduces a recording of the Rust ledger.
fn assert_matches_recording(binary: &Path, ledger: &Path) {
    let package = PathBuf::from(env!("CARGO_MANIFEST_DIR"));
    let mut test = Command::new(binary);
    test.args(["app", "test"]).arg(ledger);
    let result = run(test.arg(package.join("tests/formats/1/ledger.recording")));
    assert_eq!(result.code, 0, "{result:?}");
}

#[test]
#[ignore = "requires release 0.1.0 and release 0.2.0 and release 0.3.0 and release 0.4.0"]
fn typescript_ledger_runs_on_released_binaries() {
    assert_matches_recording(&V0_4_0.program(), Path::new(LEDGER));
    // The earlier releases cannot parse a manifest with row schemas.
    let (ledger, copy) = (Path::new(LEDGER), tempfile::tempdir().unwrap());
    let manifest = fs::read_to_string(ledger.join("manifest.toml")).unwrap();
    let manifest = manifest.replace("schema = \"schemas/tables/accounts.json\"\n", "");
    fs::write(copy.path().join("manifest.toml"), manifest).unwrap();
    fs::copy(ledger.join("ledger.wasm"), copy.path().join("ledger.wasm")).unwrap();
    for release in [V0_1_0, V0_2_0, V0_3_0] {
        assert_matches_recording(&release.program(), copy.path());
    }
}

#[test]
#[ignore = "slow"]
fn ledger_changes_language_under_load() {
    // This also fills the shared code cache, so that the three nodes do not each compile the module.
    assert_matches_recording(program(), Path::new(LEDGER));
    let arguments = "demo --scene typescript --seconds 5 --accounts 100 --json";
    let result = run(Command::new(program()).args(arguments.split(' ')));
    let report: Value = serde_json::from_str(result.out.trim()).unwrap_or_else(|error| panic!("{error}: {result:?}"));
    for key in ["lost", "doubled", "invented", "wrong_balances", "differed", "failed"] {
        assert_eq!(report[key], 0, "{key}: {report}");
    }
    assert!(report["rehearsed"].as_u64() >= Some(1000), "{report}");
    assert!(report["typescript_per_second"].as_u64() > Some(0), "{report}");
    assert_eq!(result.code, 0, "{result:?}");
}
