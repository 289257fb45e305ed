//! Runs fuzz targets from their kept inputs, and keeps the smallest inputs that reach the same code.

use std::path::Path;
use std::process::Command;

use anyhow::Context;

use crate::peers::{cargo, done};

/// An input that takes longer, or asks for more at once, is a failure.
const LIMITS: [&str; 3] = ["-max_len=4096", "-timeout=60", "-malloc_limit_mb=256"];

/// Takes the seconds for each target, and the targets; all of them where none is named.
pub fn run(root: &Path, arguments: &[String]) -> anyhow::Result<()> {
    let usage = "usage: cargo xtask fuzz SECONDS [TARGET…]";
    let (seconds, named) = arguments.split_first().context(usage)?;
    let seconds: std::num::NonZeroU32 = seconds.parse().context(usage)?;
    let all = crate::repository::files(&root.join("fuzz/targets"))?;
    for target in if named.is_empty() { &all } else { named } {
        let target = target.trim_end_matches(".rs");
        let (kept, corpus) = (format!("fuzz/inputs/{target}.tar.zst"), format!("fuzz/corpus/{target}"));
        std::fs::create_dir_all(root.join(&corpus))?;
        let tar = |flags: &[&str]| {
            let mut tar = Command::new("tar");
            tar.current_dir(root)
                .args(["-I", "zstd -19", "-f", &kept, "-C", &corpus]);
            done(tar.args(flags), "tar, with zstd")
        };
        let fuzz = |verb: &str, flag: &str| {
            let mut fuzz = cargo(root);
            // Without a sanitizer the stable toolchain will do; the parsers have no unsafe code.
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
            done(fuzz.args(LIMITS).arg(flag), "cargo fuzz (cargo install cargo-fuzz)")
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
