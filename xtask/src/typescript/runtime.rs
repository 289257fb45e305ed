//! Builds the JavaScript runtime, which is QuickJS-ng and the C files in [`DIRECTORY`], into a committed module.
//!
//! CI does not compile it, and only compares a digest of the inputs and the module with the recorded one. Any edit
//! therefore requires a build, in which the compiler's warnings are errors.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, ensure};
use sha2::{Digest, Sha256};

use crate::peers::{cargo, run_checked};
use crate::repository;

const DIRECTORY: &str = "sdk/typescript/runtime";
const MODULE: &str = "sdk/typescript/runtime/runtime.wasm";
const DIGEST_FILE: &str = "sdk/typescript/runtime/built-from.txt";
const THIS_FILE: &str = "xtask/src/typescript/runtime.rs";

/// The crate that contains the sources of QuickJS-ng and a C library for WebAssembly.
const CRATE: &str = "rquickjs-sys";
const CRATE_VERSION: &str = "0.15.0";
const CRATE_SHA256: &str = "a0204d8d85764c3e52c58764a91cfcd962d4f3eeb7cba6f37f570e86d4c3a940";

/// The build is reproducible with these packages of Debian 12.
const INSTALL_HINT: &str = "install Debian's clang-14, lld-14 and libclang-rt-14-dev-wasm32";
const BUILTINS: &str = "/usr/lib/llvm-14/lib/clang/14.0.6/lib/wasi/libclang_rt.builtins-wasm32.a";

/// With `EMSCRIPTEN`, QuickJS needs neither threads nor computed jumps.
const FLAGS: &str = "--target=wasm32-unknown-unknown -std=gnu11 -mbulk-memory -msign-ext -mnontrapping-fptoint -DNDEBUG \
    -D_GNU_SOURCE -DEMSCRIPTEN=1 -DFE_DOWNWARD=0 -DFE_UPWARD=0";
/// The meter charges a frame by the size of its function, so a smaller interpreter loop allows deeper calls.
const INTERPRETER_FLAGS: &str = "-Os -w";
const OWN_FLAGS: &str = "-O2 -Wall -Wextra -Wconversion -Wshadow -Wno-unused-parameter -Werror";
/// The stack comes first, so that an overflow traps. The size of the memory is that in `heap.c`.
const LINKER_FLAGS: &str = "--no-entry --stack-first -z stack-size=1048576 --initial-memory=67108864 \
    --max-memory=67108864 --export=app_1_messages --strip-all --fatal-warnings";

pub fn check(root: &Path) -> anyhow::Result<()> {
    ensure!(
        is_current(root)?,
        "{MODULE} does not match its sources: run `cargo xtask typescript --build`"
    );
    Ok(())
}

/// Builds the module, unless it is current. To force a build, delete [`DIGEST_FILE`].
pub fn build(root: &Path) -> anyhow::Result<()> {
    if is_current(root)? {
        println!("typescript: the runtime's sources have not changed");
        return Ok(());
    }
    let work = root.join("target/typescript/runtime");
    let vendored = fetch(&work)?;
    let own = repository::files(&root.join(DIRECTORY))?.into_iter();
    let own = own.filter(|file| file.ends_with(".c")).map(|file| {
        let flags = if file == "engine.c" {
            INTERPRETER_FLAGS
        } else {
            OWN_FLAGS
        };
        (root.join(DIRECTORY).join(file), flags)
    });
    let libraries = ["dtoa.c", "libregexp.c", "libunicode.c"];
    let libraries = libraries.map(|file| (vendored.join("quickjs").join(file), INTERPRETER_FLAGS));

    let mut linker = Command::new("wasm-ld-14");
    for (number, (source, flags)) in own.chain(libraries).enumerate() {
        let object = work.join(format!("{number}.o"));
        let mut clang = Command::new("clang-14");
        clang.args(FLAGS.split(' ')).args(flags.split(' '));
        for headers in ["vendor/wasi-libc/include", "wasm-shim/include", "quickjs"] {
            clang.arg("-isystem").arg(vendored.join(headers));
        }
        clang.arg("-c").arg(&source).arg("-o").arg(&object);
        run_checked(
            &mut clang,
            &format!("compiling {} (if clang is missing, {INSTALL_HINT})", source.display()),
        )?;
        linker.arg(object);
    }
    linker.arg(vendored.join("vendor/wasi-libc/lib/libc.a")).arg(BUILTINS);
    let linked = work.join("runtime.wasm");
    linker.args(LINKER_FLAGS.split(' ')).arg("-o").arg(&linked);
    run_checked(&mut linker, &format!("linking (if a file is missing, {INSTALL_HINT})"))?;

    // Unlike a copy, this does not make the module executable.
    let module = fs::read(linked)?;
    fs::write(root.join(MODULE), &module)?;
    fs::write(root.join(DIGEST_FILE), digest(root)?)?;
    println!("typescript: {MODULE} has {} bytes", module.len());
    Ok(())
}

/// Unpacks the crate with a Cargo project of its own, so that the workspace does not depend on it. Returns its directory.
fn fetch(work: &Path) -> anyhow::Result<PathBuf> {
    if work.exists() {
        fs::remove_dir_all(work)?;
    }
    fs::create_dir_all(work.join("src"))?;
    fs::write(work.join("src/lib.rs"), "")?;
    let manifest = format!(
        "[package]\nname = \"sources\"\nedition = \"2024\"\n[dependencies]\n{CRATE} = \"={CRATE_VERSION}\"\n[workspace]\n"
    );
    fs::write(work.join("Cargo.toml"), manifest)?;
    let vendor = ["vendor", "--quiet", "--respect-source-config"];
    run_checked(cargo(work).args(vendor), "cargo vendor")?;
    // Cargo has verified the downloaded archive against the checksum that it records here.
    let vendored = work.join("vendor").join(CRATE);
    let checksums: serde_json::Value = serde_json::from_str(&repository::read(&vendored, ".cargo-checksum.json")?)?;
    ensure!(
        checksums["package"] == CRATE_SHA256,
        "{CRATE} {CRATE_VERSION} has the checksum {}, but {CRATE_SHA256} is expected",
        checksums["package"]
    );
    Ok(vendored)
}

fn is_current(root: &Path) -> anyhow::Result<bool> {
    Ok(fs::read_to_string(root.join(DIGEST_FILE)).ok() == Some(digest(root)?))
}

/// Returns a digest of the build's inputs and of the module.
fn digest(root: &Path) -> anyhow::Result<String> {
    let files = repository::files(&root.join(DIRECTORY))?.into_iter();
    let inputs = files.filter(|file| [".c", ".h", ".wasm"].iter().any(|suffix| file.ends_with(suffix)));
    let mut digest = Sha256::new();
    for path in inputs
        .map(|file| format!("{DIRECTORY}/{file}"))
        .chain([THIS_FILE.to_owned()])
    {
        let bytes = fs::read(root.join(&path)).with_context(|| format!("cannot read {path}"))?;
        digest.update(format!("{path} {}\n", bytes.len()));
        digest.update(bytes);
    }
    Ok(repository::hex(&digest.finalize()) + "\n")
}
