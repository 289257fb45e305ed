//! The command line of `cargo xtask stress`.

use std::num::NonZeroUsize;
use std::time::Duration;

use anyhow::{Context, bail};

use super::Load;

const USAGE: &str = "usage: cargo xtask stress [--full] [--copies K] [--runs N] [FILTER]...";

#[derive(Debug, Default)]
pub struct Options<'a> {
    pub is_full: bool,
    pub filters: Vec<&'a str>,
    copies: Option<NonZeroUsize>,
    runs: Option<NonZeroUsize>,
}

impl Options<'_> {
    pub fn parse(arguments: &[String]) -> anyhow::Result<Options<'_>> {
        let mut options = Options::default();
        let mut arguments = arguments.iter().map(String::as_str);
        while let Some(argument) = arguments.next() {
            let mut count = || {
                let count = arguments.next().and_then(|value| value.parse().ok());
                count.with_context(|| format!("{argument} requires a positive number\n{USAGE}"))
            };
            match argument {
                "--full" => options.is_full = true,
                "--copies" => options.copies = Some(count()?),
                "--runs" => options.runs = Some(count()?),
                flag if flag.starts_with('-') => bail!("unknown flag {flag}\n{USAGE}"),
                filter => options.filters.push(filter),
            }
        }
        Ok(options)
    }

    /// Returns the load for all tests, or `None` if it depends on the cost of each test.
    pub(super) fn load(&self, processors: usize) -> Option<Load> {
        self.copies.or(self.runs)?;
        let highest = Load::for_cost(Duration::ZERO, processors);
        let copies = self.copies.map_or(highest.copies, NonZeroUsize::get);
        let runs = self.runs.map_or(copies, NonZeroUsize::get);
        Some(Load { copies, runs })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn load(line: &str) -> anyhow::Result<Option<(usize, usize)>> {
        let arguments: Vec<String> = line.split(' ').map(str::to_owned).collect();
        Ok(Options::parse(&arguments)?.load(2).map(|load| (load.copies, load.runs)))
    }

    #[test]
    fn either_flag_fixes_the_load() {
        assert_eq!(load("--full name").unwrap(), None);
        assert_eq!(load("--copies 3").unwrap(), Some((3, 3)));
        assert_eq!(load("name --runs 100").unwrap(), Some((16, 100)));
        assert_eq!(load("--runs 100 name --copies 3").unwrap(), Some((3, 100)));
    }

    #[test]
    fn invalid_flags_are_rejected() {
        for line in ["--copies", "--copies 0", "--runs 0", "--runs name", "--rounds 5"] {
            assert!(load(line).is_err(), "{line}");
        }
    }
}
