//! Checks that the modules of a crate depend on each other in one direction, as `xtask/folders.toml` orders them.
//!
//! A module is named by its path below `src`, such as `apps/model`. The crate root is the empty string.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::Context;

use super::is_test;
use crate::repository;
use crate::source::{self, Source};

const RULES: &str = "xtask/folders.toml";
/// The longest chain of re-exports that is followed. Imports can appear to form a cycle, because those of an inline
/// module count as those of its file.
const HOPS_MAX: usize = 8;

/// Returns every import of a later module.
pub fn check(root: &Path) -> anyhow::Result<Vec<String>> {
    let rules: toml::Table = toml::from_str(&repository::read(root, RULES)?).context(RULES)?;
    let files = repository::files(root)?;
    let mut problems = Vec::new();
    for (name, rule) in &rules {
        let directory = format!("crates/{name}/src/");
        let mut modules = Modules::default();
        for path in files.iter().filter(|path| path.ends_with(".rs") && !is_test(path)) {
            if let Some(file) = path.strip_prefix(&directory).filter(|file| *file != "main.rs") {
                modules.add(file, &repository::read(root, path)?);
            }
        }
        let order = rule.get("order").and_then(toml::Value::as_array).into_iter().flatten();
        let order: Vec<&str> = order.filter_map(toml::Value::as_str).collect();
        let found = modules.violations(&order);
        problems.extend(found.into_iter().map(|problem| format!("{directory}{problem}")));
    }
    Ok(problems)
}

/// The paths that a file names outside its tests.
struct Module {
    file: String,
    imports: Vec<String>,
    /// The paths with several segments that appear anywhere in the code.
    qualified: Vec<String>,
}

#[derive(Default)]
struct Modules(BTreeMap<String, Module>);

impl Modules {
    fn add(&mut self, file: &str, text: &str) {
        let source = Source::parse(text);
        let code = source.whole().split("mod tests {").next().unwrap_or_default();
        let code = code.replace("::<", "<").replace("pub(in crate::", "pub(");
        let words = code.split(|c: char| !c.is_alphanumeric() && c != '_' && c != ':');
        let qualified = words.filter(|word| word.contains("::") && !word.ends_with(':'));
        let module = Module {
            file: file.to_owned(),
            imports: source::uses(&code).into_iter().map(|(_, path)| path).collect(),
            qualified: qualified.map(str::to_owned).collect(),
        };
        let name = match file {
            "lib.rs" => "",
            _ => file.trim_end_matches("/mod.rs").trim_end_matches(".rs"),
        };
        self.0.insert(name.to_owned(), module);
    }

    /// Returns the module that defines `path`, as written in the module `from`, by following imports and re-exports.
    /// A name that is not found, such as another crate, belongs to the module in which it was looked up.
    fn resolve(&self, from: &str, path: &str, hops: usize) -> String {
        let mut module = from.to_owned();
        for name in path.split("::") {
            let child = format!("{module}/{name}").trim_start_matches('/').to_owned();
            match name {
                "crate" => module.clear(),
                "self" => {}
                "super" => module.truncate(module.rfind('/').unwrap_or(0)),
                _ if self.0.contains_key(&child) => module = child,
                _ => {
                    let Some(import) = self.import_of(&module, name).filter(|_| hops < HOPS_MAX) else {
                        break;
                    };
                    module = self.resolve(&module, import, hops + 1);
                    if module.rsplit('/').next() != Some(name) {
                        break; // The name is an item, so the remaining segments are its members.
                    }
                }
            }
        }
        module
    }

    /// Returns the path by which `module` imports `name`.
    fn import_of(&self, module: &str, name: &str) -> Option<&str> {
        let mut imports = self.0.get(module)?.imports.iter().map(String::as_str);
        imports.find(|path| path.rsplit("::").next() == Some(name))
    }

    fn violations(&self, order: &[&str]) -> BTreeSet<String> {
        let mut problems = BTreeSet::new();
        for (name, module) in self.0.iter().filter(|(name, _)| !name.is_empty()) {
            let file = &module.file;
            let Some((rank, layer)) = layer_of(order, name) else {
                problems.insert(format!("{file}: is missing from the order in {RULES}"));
                continue;
            };
            for path in module.imports.iter().chain(&module.qualified) {
                let used = self.resolve(name, path, 0);
                if layer_of(order, &used).is_some_and(|(used_rank, _)| used_rank > rank) {
                    problems.insert(format!("{file}: uses {used}, which {RULES} lists after {layer}"));
                }
            }
        }
        problems
    }
}

/// Returns the longest entry of `order` that contains `module`, with its position.
fn layer_of<'a>(order: &[&'a str], module: &str) -> Option<(usize, &'a str)> {
    let layers = order.iter().copied().enumerate();
    layers
        .filter(|(_, layer)| Path::new(module).starts_with(layer))
        .max_by_key(|(_, layer)| layer.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn problems(file: &str, text: &str) -> usize {
        let mut modules = Modules::default();
        modules.add("lib.rs", "pub use apps::{Contract, Preview};");
        modules.add("apps/mod.rs", "pub use model::Contract; pub use plan::Preview;");
        for empty in ["apps/model.rs", "apps/plan.rs", "log/mod.rs", "log/entry.rs"] {
            modules.add(empty, "");
        }
        modules.add(file, text);
        modules.violations(&["log", "apps/model", "log/entry", "apps"]).len()
    }

    #[test]
    fn longest_prefix_decides_the_layer() {
        assert_eq!(problems("log/entry.rs", "use crate::apps::model::Contract;"), 0);
        assert_eq!(problems("log/codec.rs", "use crate::apps::model::Contract;"), 1);
        assert_eq!(problems("apps/model.rs", "use super::plan::Preview;"), 1);
    }

    #[test]
    fn reexported_name_resolves_to_its_definition() {
        assert_eq!(problems("log/entry.rs", "use crate::Contract; use anyhow::anyhow;"), 0);
        assert_eq!(problems("log/entry.rs", "use crate::{Contract, Preview};"), 1);
    }

    #[test]
    fn qualified_path_counts_as_an_import() {
        assert_eq!(problems("log/entry.rs", "fn f() { super::super::apps::run() }"), 1);
        assert_eq!(
            problems("apps/model.rs", "use crate::log; type T = log::entry::Entry;"),
            1
        );
    }

    #[test]
    fn unlisted_module_is_reported() {
        assert_eq!(problems("logger.rs", ""), 1);
    }
}
