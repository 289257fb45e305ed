//! A switch that inverts the result of one call of [`Catalog::has`](crate::Catalog::has) in the source.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::fs::OpenOptions;
use std::io::Write;
use std::panic::Location;

/// The environment variable that names the check to invert.
pub(super) const INVERT: &str = "SEACHANGE_INVERT_CHECK";
/// The environment variable that names a file, to which each test appends the checks that it reaches.
pub(super) const REPORT: &str = "SEACHANGE_REPORT_CHECKS";

/// The position of a check, as in `apps/mod.rs:12:30`. The path is relative to the crate's sources.
pub(super) type Site = String;

struct Switch {
    inverted: Option<Site>,
    /// The checks that have been reached, and whether each is inverted.
    reached: std::collections::BTreeMap<&'static Location<'static>, bool>,
}

thread_local! {
    static SWITCH: RefCell<Switch> = RefCell::new(Switch {
        inverted: std::env::var_os(INVERT).and_then(|site| site.into_string().ok()),
        reached: Default::default(),
    });
}

pub(crate) fn is_inverted(location: &'static Location<'static>) -> bool {
    SWITCH.with_borrow_mut(|Switch { inverted, reached }| {
        *reached.entry(location).or_insert_with(|| {
            let site = site_of(location);
            report(&site);
            inverted.as_ref() == Some(&site)
        })
    })
}

/// Runs `work` with one check inverted, or with none. Also returns the checks that it reached.
pub(super) fn with<T>(inverted: Option<&Site>, work: impl FnOnce() -> T) -> (T, BTreeSet<Site>) {
    let outer = SWITCH.replace(Switch {
        inverted: inverted.cloned(),
        reached: Default::default(),
    });
    let result = work();
    (result, SWITCH.replace(outer).reached.into_keys().map(site_of).collect())
}

fn site_of(location: &Location<'_>) -> Site {
    let file = location.file();
    let file = file.split_once("src/").map_or(file, |(_, relative)| relative);
    format!("{file}:{}:{}", location.line(), location.column())
}

fn report(site: &Site) {
    let Some(path) = std::env::var_os(REPORT) else { return };
    let line = format!("{site} {}\n", std::thread::current().name().unwrap_or_default());
    let file = OpenOptions::new().create(true).append(true).open(path);
    file.and_then(|mut file| file.write_all(line.as_bytes()))
        .expect("the report should be writable");
}
