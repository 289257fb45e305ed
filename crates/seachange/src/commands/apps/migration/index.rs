//! The file that lists the code of a project's migrations: `src/migrations/index.ts` or `src/migrations/mod.rs`.

use super::name;
use crate::commands::apps::project::Language;

/// The entry of a TypeScript project's baseline. A Rust project has its baseline in the manifest.
const BASELINE_IMPORT: &str = "import start from \"./baseline.js\";\n";
const BASELINE_ENTRY: &str = "  baseline(start),\n";

/// The contents of an index.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Index {
    language: Language,
    pub(super) has_baseline: bool,
    pub(super) names: Vec<String>,
}

impl Index {
    pub(super) fn empty(language: Language) -> Index {
        Index {
            language,
            has_baseline: false,
            names: Vec::new(),
        }
    }

    /// Returns `None` if the text has anything that [`Index::render`] would lose, apart from its formatting.
    pub(super) fn parse(language: Language, text: &str) -> Option<Index> {
        let index = Index {
            language,
            has_baseline: significant(text).contains(&significant(BASELINE_ENTRY)),
            names: name::quoted_in(text).map(str::to_owned).collect(),
        };
        // Formatters and merges reorder the imports.
        let without_imports = |text: &str| {
            let mut rest = significant(text);
            for import in index.imports() {
                let import = significant(&import);
                let start = rest.find(&import)?;
                rest.replace_range(start..start + import.len(), "");
            }
            Some(rest)
        };
        let (actual, rendered) = (without_imports(text)?, index.render());
        let (_, without_comment) = rendered.split_once('\n')?;
        (actual == without_imports(&rendered)? || actual == without_imports(without_comment)?).then_some(index)
    }

    pub(super) fn render(&self) -> String {
        let imports = self.imports().concat();
        let baseline = self.has_baseline.then(|| BASELINE_ENTRY.to_owned());
        let entries: String = baseline
            .into_iter()
            .chain(self.names.iter().map(|name| self.entry(name)))
            .collect();
        let list = if entries.is_empty() {
            "[]".to_owned()
        } else {
            format!("[\n{entries}]")
        };
        let gap = if imports.is_empty() { "" } else { "\n" };
        match self.language {
            Language::Rust => format!(
                "//! The code of the migrations. `seachange app migration` maintains this file.\n\n\
                 {imports}{gap}pub const HISTORY: sdk::History = sdk::History::new(&{list});\n"
            ),
            Language::Typescript => format!(
                "// The migrations, oldest first. `seachange app migration` maintains this file.\n\
                 import {{ {}{}type Migration }} from \"seachange-sdk\";\n\n\
                 {imports}{gap}export const migrations: Migration[] = {list};\n",
                if self.has_baseline { "baseline, " } else { "" },
                if self.names.is_empty() { "" } else { "migration, " },
            ),
        }
    }

    fn imports(&self) -> Vec<String> {
        let baseline = self.has_baseline.then(|| BASELINE_IMPORT.to_owned());
        let migrations = self.names.iter().map(|name| match self.language {
            Language::Rust => format!("mod {};\n", identifier(name)),
            Language::Typescript => format!("import {} from \"./{name}.js\";\n", identifier(name)),
        });
        baseline.into_iter().chain(migrations).collect()
    }

    fn entry(&self, name: &str) -> String {
        match self.language {
            Language::Rust => format!("    (\"{name}\", {}::parts),\n", identifier(name)),
            Language::Typescript => format!("  migration(\"{name}\", {}),\n", identifier(name)),
        }
    }
}

/// Returns the name of a migration's Rust module, or of its import in TypeScript.
pub(super) fn identifier(name: &str) -> String {
    format!("m{}", name.replace('-', "_"))
}

/// Removes what a formatter can change.
fn significant(text: &str) -> String {
    let kept = text
        .chars()
        .filter(|character| !character.is_whitespace() && !matches!(character, ',' | ';'));
    kept.map(|character| if character == '\'' { '"' } else { character })
        .collect()
}
