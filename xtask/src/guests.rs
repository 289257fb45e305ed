//! Builds the applications under `apps/` into WASM modules. The modules are checked in next to their sources, so that a
//! newcomer does not need the WASM target. `--check` reports the modules that differ from a fresh build. Most
//! applications are Rust packages; one is written in the WebAssembly text format.
//!
//! Builds are reproducible only with the same compiler. `apps/compiler.txt` therefore records the compiler that built
//! the modules, and they are compared only with that compiler. `apps/built-from.txt` has a digest of all build inputs;
//! while it matches, the check skips the build.

use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use anyhow::{Context, bail, ensure};
use sha2::{Digest, Sha256};

use crate::prerequisites::skip;
use crate::repository;

const TARGET: &str = "wasm32-unknown-unknown";
const COMPILER_FILE: &str = "apps/compiler.txt";
const SOURCES_FILE: &str = "apps/built-from.txt";
/// The build inputs: files, and directories with all their contents.
const SOURCES: [&str; 5] = [
    "Cargo.lock",
    "Cargo.toml",
    "apps/",
    "crates/sdk/",
    "xtask/src/guests.rs",
];
/// The limit on the total size of the checked-in modules, which stay in the repository's history permanently. The
/// interpreter in `transform` and the regular expressions in `documents` account for more than half of it.
const MODULE_BYTES_MAX: u64 = 2_500_000;
/// The build profile. A panic in a guest is a trap, so unwinding is unnecessary. Size matters more than speed.
const PROFILE: [&str; 6] = [
    "profile.release.opt-level=\"s\"",
    "profile.release.lto=\"fat\"",
    "profile.release.codegen-units=1",
    "profile.release.panic=\"abort\"",
    "profile.release.strip=true",
    "profile.release.debug=false",
];
/// The applications whose released modules are never built again, each with a digest of its sources. Nodes recognize
/// these modules by their digests, which another compiler or library would change.
const FROZEN: [(&str, &str); 2] = [("documents", "c572752d496b27a5"), ("transform", "23d6478eff525e5b")];
const INSTALL_HINT: &str =
    "no compiler for wasm32-unknown-unknown was found. Run `rustup target add wasm32-unknown-unknown`.";

/// Builds the checked-in modules. With `--check`, compares them with a fresh build instead.
pub fn run(arguments: &[String]) -> anyhow::Result<()> {
    let check = match arguments {
        [] => false,
        [flag] if flag == "--check" => true,
        _ => bail!("usage: cargo xtask guests [--check]"),
    };
    let root = repository::root();
    check_frozen(&root)?;
    if check && is_built_from(&root, &sources(&root)?) {
        println!("guests: the sources have not changed since the modules were built");
        return Ok(());
    }
    let recorded = fs::read_to_string(root.join(COMPILER_FILE)).unwrap_or_default();
    let mut compiler = Compiler::detect()?;
    if check && compiler.as_ref().is_none_or(|it| it.record != recorded) {
        skip("guests", skip_reason(compiler.take().as_ref(), &recorded))?;
    } else if compiler.is_none() {
        bail!("{INSTALL_HINT}");
    }
    if let Some(compiler) = &mut compiler {
        compiler.prepare(&root)?;
    }
    if check {
        compare(&root, compiler.as_ref())
    } else {
        build_all(&root, compiler.as_ref())
    }
}

fn is_built_from(root: &Path, sources: &str) -> bool {
    fs::read_to_string(root.join(SOURCES_FILE)).is_ok_and(|stored| stored == sources)
}

fn check_frozen(root: &Path) -> anyhow::Result<()> {
    for (name, released) in FROZEN {
        let directory = format!("apps/{name}/src/");
        let found = digest(root, |path| path.starts_with(&directory) && !path.contains("/tests"))?;
        ensure!(
            found.starts_with(released),
            "{directory} has changed, but its module is frozen. To release a new module, remove {name} from FROZEN in \
             xtask/src/guests.rs, and follow the test built_in_modules_are_frozen. The digest is now {found}."
        );
    }
    Ok(())
}

/// Returns a digest of the build inputs and of the modules themselves.
fn sources(root: &Path) -> anyhow::Result<String> {
    let is_source = |path: &str| {
        let matches = |source: &&str| path == *source || source.ends_with('/') && path.starts_with(*source);
        path != SOURCES_FILE && SOURCES.iter().any(matches)
    };
    Ok(digest(root, is_source)? + "\n")
}

fn digest(root: &Path, is_included: impl Fn(&str) -> bool) -> anyhow::Result<String> {
    let mut digest = Sha256::new();
    for path in repository::files(root)?.into_iter().filter(|path| is_included(path)) {
        let bytes = fs::read(root.join(&path)).with_context(|| format!("cannot read {path}"))?;
        digest.update(format!("{path} {}\n", bytes.len()));
        digest.update(bytes);
    }
    Ok(repository::hex(&digest.finalize()))
}

fn skip_reason(compiler: Option<&Compiler>, recorded: &str) -> String {
    compiler.map_or(INSTALL_HINT.to_owned(), |compiler| {
        format!(
            "the checked-in modules can be compared only with the compiler that built them \
             ({COMPILER_FILE}):\n{}\nthis machine has:\n{}",
            indented(recorded),
            indented(&compiler.record)
        )
    })
}

fn indented(text: &str) -> String {
    text.lines().map(|line| format!("    {line}\n")).collect::<String>()
}

fn build_all(root: &Path, compiler: Option<&Compiler>) -> anyhow::Result<()> {
    let mut bytes_total = 0;
    for guest in Guest::all(root)? {
        let Some(built) = guest.build(root, compiler, false)? else {
            continue;
        };
        bytes_total += built.len() as u64;
        let stored = root.join(&guest.module);
        let same = fs::read(&stored).is_ok_and(|stored| stored == built);
        fs::write(&stored, &built).with_context(|| format!("cannot write {}", stored.display()))?;
        let status = if same { "unchanged" } else { "new" };
        println!("guests: {} {} bytes, {status}", guest.module, built.len());
    }
    if let Some(compiler) = compiler {
        fs::write(root.join(COMPILER_FILE), &compiler.record)
            .with_context(|| format!("cannot write {COMPILER_FILE}"))?;
        fs::write(root.join(SOURCES_FILE), sources(root)?).with_context(|| format!("cannot write {SOURCES_FILE}"))?;
    }
    println!("guests: {bytes_total} bytes in total");
    if bytes_total > MODULE_BYTES_MAX {
        bail!(
            "the checked-in modules total {bytes_total} bytes, which exceeds the limit of {MODULE_BYTES_MAX}: make \
             them smaller"
        );
    }
    Ok(())
}

fn compare(root: &Path, compiler: Option<&Compiler>) -> anyhow::Result<()> {
    let mut problems = Vec::new();
    for guest in Guest::all(root)? {
        let Some(built) = guest.build(root, compiler, true)? else {
            continue;
        };
        match fs::read(root.join(&guest.module)) {
            Ok(stored) if stored == built => {}
            Ok(_) => problems.push(format!(
                "{} differs from a fresh build: run `cargo xtask guests` and commit the result",
                guest.module
            )),
            Err(error) => problems.push(format!("{}: {error}: run `cargo xtask guests`", guest.module)),
        }
    }
    repository::report("guests", &problems)
}

/// One application under `apps/`.
struct Guest {
    source: Source,
    /// The path of the module, relative to the repository root.
    module: String,
}

/// The source of a module.
enum Source {
    /// A package of the workspace.
    Package(String),
    /// A file in the WebAssembly text format, relative to the repository root.
    Text(String),
    /// The checked-in module itself.
    Frozen,
}

impl Guest {
    fn all(root: &Path) -> anyhow::Result<Vec<Guest>> {
        let mut guests = Vec::new();
        for path in repository::files(root)? {
            let ["apps", name, "manifest.toml"] = path.split('/').collect::<Vec<_>>()[..] else {
                continue;
            };
            let manifest: toml::Table = toml::from_str(&repository::read(root, &path)?)
                .with_context(|| format!("{path} is not the manifest of an application"))?;
            let module = manifest.get("module").and_then(toml::Value::as_str);
            let module = module.with_context(|| format!("{path} has no `module` key"))?;
            let text = format!("apps/{name}/{}", module.replace(".wasm", ".wat"));
            let source = if FROZEN.iter().any(|(frozen, _)| *frozen == name) {
                Source::Frozen
            } else if root.join(format!("apps/{name}/Cargo.toml")).exists() {
                Source::Package(name.to_owned())
            } else if root.join(&text).exists() {
                Source::Text(text)
            } else {
                bail!("apps/{name} contains neither Cargo.toml nor {text}, so {module} cannot be built");
            };
            guests.push(Guest {
                source,
                module: format!("apps/{name}/{module}"),
            });
        }
        Ok(guests)
    }

    /// Builds the module. Returns `None` if it requires a compiler and none is available.
    fn build(&self, root: &Path, compiler: Option<&Compiler>, locked: bool) -> anyhow::Result<Option<Vec<u8>>> {
        match (&self.source, compiler) {
            (Source::Package(package), Some(compiler)) => build_package(root, compiler, package, locked).map(Some),
            (Source::Package(_), None) => Ok(None),
            (Source::Frozen, _) => Ok(Some(fs::read(root.join(&self.module))?)),
            (Source::Text(path), _) => {
                let module = wat::parse_str(repository::read(root, path)?);
                module
                    .map(Some)
                    .with_context(|| format!("{path} is not a valid module"))
            }
        }
    }
}

/// Builds one package on its own. Packages that are built together share features, so the exports of two applications
/// would collide.
fn build_package(root: &Path, compiler: &Compiler, package: &str, locked: bool) -> anyhow::Result<Vec<u8>> {
    eprintln!("guests: building {package}");
    let target_dir = root.join("target/guests");
    let mut cargo = compiler.cargo(root);
    cargo.args(["rustc", "--quiet", "--release", "--lib", "--crate-type", "cdylib"]);
    cargo
        .args(["--package", package, "--target", TARGET, "--target-dir"])
        .arg(&target_dir);
    // Some packages are empty without the `guest` feature, so that workspace builds do not compile their dependencies.
    let manifest = repository::read(root, &format!("apps/{package}/Cargo.toml"))?;
    if manifest.contains("\nguest = [") {
        cargo.args(["--features", "guest"]);
    }
    for setting in PROFILE {
        cargo.args(["--config", setting]);
    }
    if locked {
        cargo.arg("--locked");
    }
    let status = cargo.status().context("cannot run cargo")?;
    if !status.success() {
        bail!("{package} does not build for {TARGET} ({status})");
    }
    let name = package.replace('-', "_");
    let built = target_dir.join(TARGET).join("release").join(format!("{name}.wasm"));
    fs::read(&built).with_context(|| format!("cannot read {}", built.display()))
}

/// A toolchain that can compile to WASM.
pub struct Compiler {
    /// The description to record, which covers everything that affects the output.
    record: String,
    /// Environment variables for this toolchain's builds.
    variables: Vec<(&'static str, OsString)>,
    /// The directory of the standard library's sources, whose paths appear in panic messages.
    sources: PathBuf,
}

impl Compiler {
    /// Returns the default toolchain, if its WASM target is installed.
    pub fn detect() -> anyhow::Result<Option<Compiler>> {
        let rustc = |arguments: &[&str]| output(Command::new("rustc").args(arguments)).context("cannot run rustc");
        let libraries = Path::new(rustc(&["--print", "sysroot"])?.trim()).join("lib/rustlib");
        let record = rustc(&["--version"])?;
        Ok(libraries.join(TARGET).join("lib").exists().then(|| Compiler {
            record,
            variables: Vec::new(),
            sources: libraries.join("src/rust"),
        }))
    }

    /// Sets the flags that keep local paths out of the output.
    fn prepare(&mut self, root: &Path) -> anyhow::Result<()> {
        let mut flags = OsString::new();
        for (path, name) in self.remapped_paths(root)? {
            if !flags.is_empty() {
                // Cargo separates encoded flags with this character.
                flags.push("\u{1f}");
            }
            flags.push("--remap-path-prefix=");
            flags.push(path);
            flags.push("=");
            flags.push(name);
        }
        self.variables.push(("CARGO_ENCODED_RUSTFLAGS", flags));
        Ok(())
    }

    /// Returns a cargo command that uses this toolchain and ignores the user's `RUSTFLAGS`.
    pub fn cargo(&self, root: &Path) -> Command {
        let mut command = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
        command.current_dir(root).env_remove("RUSTFLAGS");
        // Incremental compilation changes the generated code.
        command.env("CARGO_INCREMENTAL", "0");
        command.envs(self.variables.iter().map(|(name, value)| (name, value)));
        command
    }

    /// Returns the paths that the compiler would embed in panic messages, each with its replacement.
    fn remapped_paths(&self, root: &Path) -> anyhow::Result<Vec<(PathBuf, &'static str)>> {
        // A registry's source directory exists only after something has been fetched from it.
        let status = self.cargo(root).args(["fetch", "--quiet", "--target", TARGET]).status();
        if !status.context("cannot run cargo")?.success() {
            bail!("cargo could not fetch the guests' dependencies");
        }
        let mut paths = vec![(root.to_path_buf(), "/seachange"), (self.sources.clone(), "/rust")];
        if let Some(registries) = cargo_home().and_then(|home| fs::read_dir(home.join("registry/src")).ok()) {
            for registry in registries {
                paths.push((registry?.path(), "/crates"));
            }
        }
        paths.sort();
        Ok(paths)
    }
}

fn cargo_home() -> Option<PathBuf> {
    let home = || std::env::home_dir().map(|home| home.join(".cargo"));
    std::env::var_os("CARGO_HOME").map(PathBuf::from).or_else(home)
}

fn output(command: &mut Command) -> anyhow::Result<String> {
    let Output { status, stdout, .. } = command.output()?;
    if !status.success() {
        bail!("{command:?} failed ({status})");
    }
    Ok(String::from_utf8_lossy(&stdout).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn compiler(record: &str) -> Compiler {
        Compiler {
            record: record.to_owned(),
            variables: Vec::new(),
            sources: PathBuf::new(),
        }
    }

    #[test]
    fn skip_reason_names_the_required_compiler() {
        let nothing = skip_reason(None, "compiler: rustc 1\n");
        assert!(
            nothing.contains("rustup target add wasm32-unknown-unknown"),
            "{nothing}"
        );
        let other = skip_reason(Some(&compiler("compiler: rustc 2\n")), "compiler: rustc 1\n");
        assert!(other.contains("    compiler: rustc 1\n"), "{other}");
        assert!(other.contains("    compiler: rustc 2\n"), "{other}");
    }

    #[test]
    fn digest_covers_only_build_inputs() {
        let root = std::env::temp_dir().join(format!("seachange-guests-{}", std::process::id()));
        let write = |path: &str, text: &str| {
            let path = root.join(path);
            fs::create_dir_all(path.parent().expect("a folder")).expect("writable");
            fs::write(path, text).expect("writable");
            sources(&root).expect("readable")
        };
        let first = write("apps/ledger-1/src/lib.rs", "fn open() {}");
        assert_eq!(write("docs/streams.md", "# Streams"), first);
        assert_eq!(write(SOURCES_FILE, &first), first);
        for path in ["apps/ledger-1/src/lib.rs", "crates/sdk/src/lib.rs", "Cargo.lock"] {
            assert_ne!(write(path, "fn close() {}"), first, "{path}");
            fs::remove_file(root.join(path)).expect("there");
            write("apps/ledger-1/src/lib.rs", "fn open() {}");
        }
        fs::remove_dir_all(root).expect("removable");
    }

    #[test]
    fn rust_applications_are_discovered() {
        let guests = Guest::all(&repository::root()).expect("readable manifests");
        let modules: Vec<_> = guests.iter().map(|guest| guest.module.as_str()).collect();
        assert!(modules.contains(&"apps/ledger-1/ledger.wasm"), "{modules:?}");
    }

    #[test]
    fn unknown_arguments_are_rejected() {
        assert!(run(&["--chekc".to_owned()]).is_err());
    }
}
