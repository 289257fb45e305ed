//! Runs fuzz targets starting from their saved inputs, and then saves a minimized corpus with the same coverage.

use std::path::Path;
use std::process::Command;

use anyhow::Context;

use crate::peers::{cargo, run_checked};

/// The libFuzzer limits. An input that exceeds the timeout or the allocation limit is a failure.
const LIMITS: [&str; 3] = ["-max_len=4096", "-timeout=60", "-malloc_limit_mb=256"];

/// Runs the fuzzer. The arguments are the number of seconds per target and the names of the targets, which default to
/// all.
pub fn run(root: &Path, arguments: &[String]) -> anyhow::Result<()> {
    let usage = "usage: cargo xtask fuzz SECONDS [TARGET…]";
    let (seconds, named) = arguments.split_first().context(usage)?;
    let seconds: std::num::NonZeroU32 = seconds.parse().context(usage)?;
    let all = crate::repository::files(&root.join("fuzz/targets"))?;
    for target in if named.is_empty() { &all } else { named } {
        let target = target.trim_end_matches(".rs");
        let (archive, corpus) = (format!("fuzz/inputs/{target}.tar.zst"), format!("fuzz/corpus/{target}"));
        std::fs::create_dir_all(root.join(&corpus))?;
        let tar = |flags: &[&str]| {
            let mut tar = Command::new("tar");
            tar.current_dir(root)
                .args(["-I", "zstd -19", "-f", &archive, "-C", &corpus]);
            run_checked(tar.args(flags), "tar, with zstd")
        };
        let fuzz = |verb: &str, flag: &str| {
            let mut fuzz = cargo(root);
            // Running without a sanitizer allows the stable toolchain. The parsers have no unsafe code.
            fuzz.args([
                "fuzz",
                verb,
                "--dev",
                "--codegen-units=16",
                "--sanitizer",
                "none",
                "--features",
                "libfuzzer",
                target,
                "--",
            ]);
            run_checked(fuzz.args(LIMITS).arg(flag), "cargo fuzz (cargo install cargo-fuzz)")
        };
        tar(&["-x"])?;
        fuzz("run", &format!("-max_total_time={seconds}"))?;
        fuzz("cmin", "-use_counters=0")?;
        tar(&[
            "-c",
            "--sort=name",
            "--mtime=@0",
            "--owner=0",
            "--group=0",
            "--numeric-owner",
            ".",
        ])?;
    }
    Ok(())
}
