//! Checks the tables of the settings reference against the declared settings.

use std::collections::BTreeMap;

use super::Flags;
use super::setting::{Setting, Source};

/// Formats a bound of a range in the largest unit that divides it.
fn bound(setting: &Setting, value: u64) -> String {
    let units: &[(&str, u64)] = match setting.value_name {
        "SIZE" => &[("TiB", 1 << 40), ("GiB", 1 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10)],
        "MS" => &[("h", 3_600_000), ("ms", 1)],
        "SECONDS" => &[("d", 24 * 3600), ("h", 3600), ("s", 1)],
        "HOURS" => &[("d", 24), ("h", 1)],
        "NAME" => &[(" bytes", 1)],
        _ => &[],
    };
    match units.iter().find(|(_, size)| value > 0 && value.is_multiple_of(*size)) {
        Some((unit, size)) => format!("{}{unit}", value / size),
        None => value.to_string(),
    }
}

/// Returns the expected cells of the columns "Default" and "Range".
fn cells(setting: &Setting) -> (String, String) {
    let default = match setting.default {
        Some(default) => format!("`{default}`"),
        None => setting.if_unset.unwrap_or("none").to_owned(),
    };
    let range = setting.range.as_ref();
    let range = range.map(|range| format!("{} to {}", bound(setting, *range.start()), bound(setting, *range.end())));
    (default, range.unwrap_or_default())
}

#[test]
fn settings_reference_matches_declarations() {
    let reference = include_str!("../../../../../docs/reference/settings.md");
    let mut documented = BTreeMap::new();
    for row in reference.lines().filter(|line| line.starts_with("| `--")) {
        let (flag, default, range) = match row.split('|').map(str::trim).collect::<Vec<_>>()[..] {
            ["", flag, default, _description, ""] => (flag, default, ""),
            ["", flag, default, range, _description, ""] => (flag, default, range),
            _ => panic!("unexpected number of columns: {row}"),
        };
        documented.insert(flag.to_owned(), (default.to_owned(), range.to_owned()));
    }
    for setting in Flags::settings() {
        let flag = format!("`--{}`", setting.flag());
        assert_eq!(documented.remove(&flag), Some(cells(&setting)), "{flag}");
        if let Some(former) = setting.former_key {
            assert!(reference.contains(&format!("`{former}`")), "{former}");
        }
    }
    assert!(documented.is_empty(), "unknown settings: {documented:?}");
}
