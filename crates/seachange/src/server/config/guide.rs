//! Checks that the settings reference lists exactly the flags of `serve`.

use std::collections::BTreeSet;

use clap::{Args, Command};

use super::Flags;

#[test]
fn settings_reference_matches_flags() {
    let guide = include_str!("../../../../../docs/reference/settings.md");
    let first_cells = guide
        .lines()
        .filter(|line| line.starts_with("| `--"))
        .filter_map(|row| row.split(" | ").next());
    let in_the_guide: BTreeSet<String> = first_cells
        .flat_map(|cell| cell.split('`').skip(1).step_by(2))
        .map(str::to_owned)
        .collect();
    let serve = Flags::augment_args(Command::new("serve"));
    let flags: BTreeSet<String> = serve
        .get_arguments()
        .filter_map(|argument| argument.get_long())
        .map(|name| format!("--{name}"))
        .collect();
    assert_eq!(in_the_guide, flags);
}
