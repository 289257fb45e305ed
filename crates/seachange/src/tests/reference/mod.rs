//! Generates the tables of the pages in `docs/reference` from the code's declarations.
//!
//! A page marks each table with a comment that names it, and the text around the tables is written by hand. A test fails
//! if its page is stale. To rewrite the pages, run `UPDATE_EXPECT=1 cargo test --workspace --lib page_matches`.

mod limits;
mod manifest;
mod metrics;
mod settings;

use std::collections::BTreeMap;
use std::path::Path;

const MARKER_START: &str = "<!-- generated table: ";
const MARKER_END: &str = " -->";

/// The generated tables of one page, in Markdown, by name.
#[derive(Default)]
struct Tables(BTreeMap<String, String>);

impl Tables {
    /// Appends a row of `(column, cell)` pairs. The first row of a table determines its columns.
    fn add_row(&mut self, table: &str, row: &[(&str, &str)]) {
        let (columns, cells): (Vec<&str>, Vec<&str>) = row.iter().copied().unzip();
        let line = |cells: &[&str]| {
            let cells = cells.iter().map(|cell| format!(" {}", cell.replace('|', "\\|")));
            let cells: String = cells.map(|cell| format!("{} |", cell.trim_end())).collect();
            format!("|{cells}")
        };
        let header = || format!("{}\n|{}", line(&columns), "---|".repeat(columns.len()));
        let text = self.0.entry(table.to_owned()).or_insert_with(header);
        *text += &format!("\n{}", line(&cells));
    }

    /// Returns `page` with each marked table replaced.
    fn insert_into(mut self, page: &str) -> String {
        let mut output = Vec::new();
        let mut paragraphs = page.trim_end().split("\n\n").peekable();
        while let Some(paragraph) = paragraphs.next() {
            output.push(paragraph.to_owned());
            if let Some(marker) = paragraph.strip_prefix(MARKER_START) {
                let table = marker.strip_suffix(MARKER_END).and_then(|name| self.0.remove(name));
                output.push(table.unwrap_or_else(|| panic!("no table is generated for {paragraph}")));
                paragraphs.next_if(|previous| previous.starts_with('|'));
            }
        }
        if let Some(name) = self.0.keys().next() {
            panic!("add the paragraph {MARKER_START}{name}{MARKER_END} to the page");
        }
        output.join("\n\n") + "\n"
    }

    /// Compares the tables with those of a page, or rewrites the page if `UPDATE_EXPECT` is set.
    fn assert_in_page(self, file: &str) {
        let path = Path::new(env!("CARGO_MANIFEST_DIR"))
            .join("../../docs/reference")
            .join(file);
        let page = self.insert_into(&std::fs::read_to_string(&path).unwrap());
        expect_test::expect_file![path].assert_eq(&page);
    }
}

/// Tables, each with the prefixes of the names that it contains, separated by spaces.
type Sections = [(&'static str, &'static str)];

/// Returns the table with the longest prefix of `name`.
fn section_of(sections: &Sections, name: &str) -> Option<&'static str> {
    let prefixes = sections
        .iter()
        .flat_map(|(table, prefixes)| prefixes.split_whitespace().map(move |prefix| (*table, prefix)));
    let matching = prefixes.filter(|(_, prefix)| name.starts_with(prefix));
    matching.max_by_key(|(_, prefix)| prefix.len()).map(|(table, _)| table)
}

/// Formats a number in the first of `units` that divides it.
fn in_units(value: u64, units: &[(&str, u64)]) -> String {
    match units.iter().find(|(_, size)| value > 0 && value.is_multiple_of(*size)) {
        Some((unit, size)) => format!("{}{unit}", value / size),
        None => value.to_string(),
    }
}

#[test]
fn only_marked_tables_are_replaced() {
    let mut tables = Tables::default();
    tables.add_row("a", &[("Name", "x|y"), ("Range", "")]);
    let page = "<!-- generated table: a -->\n\n| Old |\n|---|\n\nText.\n\n| Manual |\n|---|\n";
    let expected = page.replace("| Old |\n|---|", "| Name | Range |\n|---|---|\n| x\\|y | |");
    assert_eq!(tables.insert_into(page), expected);
}
