//! Checks that the top-level modules of a crate depend on each other in one direction, as `xtask/folders.toml` orders them.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::Context;

use super::is_test;
use crate::repository;
use crate::source::{self, Source};

const RULES: &str = "xtask/folders.toml";

/// Pairs of a file, relative to the crate's `src`, and a top-level module that it uses.
type Imports = BTreeSet<(String, String)>;

/// Returns every import of a later module.
pub fn check(root: &Path) -> anyhow::Result<Vec<String>> {
    let rules: toml::Table = toml::from_str(&repository::read(root, RULES)?).context(RULES)?;
    let files = repository::files(root)?;
    let mut problems = Vec::new();
    for (name, rule) in &rules {
        let directory = format!("crates/{name}/src/");
        let exports = exports(&repository::read(root, &format!("{directory}lib.rs"))?);
        let mut imports = Imports::new();
        for path in files.iter().filter(|path| path.ends_with(".rs") && !is_test(path)) {
            let file = path.strip_prefix(&directory);
            if let Some(file) = file.filter(|file| !["lib.rs", "main.rs"].contains(file)) {
                let modules = used_modules(file, &repository::read(root, path)?, &exports);
                imports.extend(modules.into_iter().map(|module| (file.to_owned(), module)));
            }
        }
        let exempt = strings(rule.get("exempt"));
        imports.retain(|(file, used)| !exempt.contains(&module_of(file)) && !exempt.contains(&used.as_str()));
        let order = strings(rule.get("order"));
        let found = violations(&order, &imports);
        problems.extend(found.into_iter().map(|problem| format!("{directory}{problem}")));
    }
    Ok(problems)
}

fn strings(list: Option<&toml::Value>) -> Vec<&str> {
    let items = list.and_then(toml::Value::as_array).into_iter().flatten();
    items.filter_map(toml::Value::as_str).collect()
}

fn violations(order: &[&str], imports: &Imports) -> BTreeSet<String> {
    let rank = |module: &str| order.iter().position(|name| *name == module);
    let mut problems = BTreeSet::new();
    for (file, used) in imports {
        let module = module_of(file);
        if rank(module).is_none() {
            problems.insert(format!("{module}: is missing from the order in {RULES}"));
        } else if rank(used) > rank(module) {
            problems.insert(format!("{file}: uses {used}, which {RULES} lists after {module}"));
        }
    }
    problems
}

fn module_of(file: &str) -> &str {
    file.split(['/', '.']).next().unwrap_or(file)
}

/// Maps each name that `lib.rs` imports to the top-level module that defines it.
fn exports(lib: &str) -> BTreeMap<String, String> {
    let paths = source::uses(Source::parse(lib).whole());
    let export = |(_, path): (usize, String)| {
        let (module, rest) = path.trim_start_matches("self::").split_once("::")?;
        Some((rest.rsplit("::").next()?.to_owned(), module.to_owned()))
    };
    paths.into_iter().filter_map(export).collect()
}

/// Returns the top-level modules that a file names outside its tests, directly or through the crate root.
fn used_modules(file: &str, text: &str, exports: &BTreeMap<String, String>) -> BTreeSet<String> {
    let source = Source::parse(text);
    let code = source.whole().split("mod tests {").next().unwrap_or_default();
    let depth = file.trim_end_matches("/mod.rs").split('/').count();
    let roots = ["crate::".to_owned(), "super::".repeat(depth)];
    let inline = ["crate", "super"].map(|word| source::words(code, word)).concat();
    let imported = source::uses(code);
    let paths = imported.iter().map(|(_, path)| path.as_str());
    let module = |path: &str| {
        let rest = roots.iter().find_map(|root| path.strip_prefix(root))?;
        let name = rest.split(|c: char| !c.is_alphanumeric() && c != '_').next()?;
        Some(exports.get(name).map_or(name, String::as_str).to_owned())
    };
    paths
        .chain(inline.iter().map(|&start| &code[start..]))
        .filter_map(module)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn imports(pairs: &[(&str, &str)]) -> Imports {
        pairs
            .iter()
            .map(|&(file, used)| (file.to_owned(), used.to_owned()))
            .collect()
    }

    #[test]
    fn paths_resolve_to_top_level_modules() {
        let exports = exports("pub use state::catalog::Catalog;");
        let text = "use crate::{Catalog, log::Entry};\nuse super::sibling;\nfn f() { super::super::apps::plan() }";
        let used = used_modules("tables/moves.rs", text, &exports);
        assert_eq!(
            used.iter().filter(|name| !name.is_empty()).collect::<Vec<_>>(),
            ["apps", "log", "state"]
        );
    }

    #[test]
    fn upward_import_and_unlisted_module_are_reported() {
        let count = |pairs| violations(&["log", "tables", "apps"], &imports(pairs)).len();
        assert_eq!(count(&[("apps/plan.rs", "log"), ("apps/plan.rs", "tables")]), 0);
        assert_eq!(count(&[("log/entry.rs", "apps")]), 1);
        assert_eq!(count(&[("new.rs", "log")]), 1);
    }
}
