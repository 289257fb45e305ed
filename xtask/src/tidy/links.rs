//! Checks that links between the repository's Markdown files point to existing files and headings.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

/// Returns a problem for each broken link in a file.
pub fn check(root: &Path, path: &str, text: &str) -> Vec<String> {
    let dead = links(text).into_iter().filter(|link| !resolves(root, path, link));
    dead.map(|link| format!("{path}: links to {link}, which does not exist"))
        .collect()
}

fn resolves(root: &Path, from: &str, link: &str) -> bool {
    let (file, heading) = link.split_once('#').unwrap_or((link, ""));
    let source = root.join(from);
    let target = match (file, source.parent()) {
        ("", _) | (_, None) => source,
        (file, Some(directory)) => directory.join(file),
    };
    match heading {
        "" => target.exists(),
        heading => fs::read_to_string(target).is_ok_and(|text| anchors(&text).contains(heading)),
    }
}

/// Returns the lines that are outside code blocks.
fn prose(text: &str) -> impl Iterator<Item = &str> {
    let mut in_code = false;
    text.lines().filter(move |line| {
        let fence = line.trim_start().starts_with("```");
        in_code ^= fence;
        !in_code && !fence
    })
}

/// Returns the targets of all `[text](link)` links, except external URLs.
fn links(text: &str) -> Vec<&str> {
    prose(text)
        .flat_map(|line| line.split("](").skip(1))
        .filter_map(|rest| rest.split(')').next())
        .filter(|link| !link.contains("://"))
        .collect()
}

/// Returns the anchors of all headings, generated as GitHub does.
fn anchors(text: &str) -> BTreeSet<String> {
    let is_allowed = |c: &char| c.is_alphanumeric() || " -_".contains(*c);
    let headings = prose(text).filter(|line| line.starts_with('#'));
    headings
        .map(|line| line.trim_start_matches('#').trim().to_lowercase())
        .map(|heading| heading.chars().filter(is_allowed).collect::<String>().replace(' ', "-"))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn broken_links_are_reported() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR"));
        let text =
            "[a](Cargo.toml) [b](src#none) [c](https://a.example/b#c)\n```\n[d](none)\n```\n[e](none.md), [f](../none)";
        let found = check(root, "a.md", text);
        assert_eq!(found.len(), 3, "{found:?}");
        assert!(
            found[0].contains("src#none") && found[1].contains("none.md"),
            "{found:?}"
        );
    }

    #[test]
    fn anchors_are_derived_from_headings() {
        let found = anchors("# One `node`, step by step\n```\n# no heading\n```\n### What-if?");
        let expected = ["one-node-step-by-step", "what-if"].map(str::to_owned);
        assert_eq!(found, BTreeSet::from(expected));
    }
}
