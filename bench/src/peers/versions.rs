//! The version and age of each measured program.

use std::process::Command;
use std::str::FromStr;

use anyhow::{Context, ensure};

use super::Subject;
use crate::processes::output;
use crate::systems::System;

/// The release months of known versions. The programs do not print them.
const KNOWN: [&str; 4] = [
    "etcd-3.5.1=2021-10",
    "nats-2.15.1=2026-10",
    "postgres-15.18=2026-05",
    "postgres-18.6=2026-08",
];

/// The month in which a version was released, written as `PROGRAM-VERSION=YYYY-MM`.
#[derive(Debug, Clone)]
pub struct Release {
    name: String,
    year: u16,
    month: u8,
}

impl FromStr for Release {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> anyhow::Result<Release> {
        let (name, date) = text.split_once('=').context("expected PROGRAM-VERSION=YYYY-MM")?;
        let (year, month) = date.split_once('-').context("expected a date as YYYY-MM")?;
        let (name, year, month) = (name.to_owned(), year.parse()?, month.parse()?);
        ensure!((1..=12).contains(&month), "expected a month from 1 to 12");
        Ok(Release { name, year, month })
    }
}

/// Returns the version that the subject's program prints, and the age of a peer.
pub fn describe(subject: &Subject, given: &[Release]) -> anyhow::Result<String> {
    let programs = &subject.programs;
    let (peer, path) = match subject.system {
        System::Seachange | System::SeachangeTls | System::SeachangeKafka | System::SeachangeHttp => {
            (None, programs.seachange.clone())
        }
        System::Etcd | System::EtcdTls | System::EtcdHttp => (Some("etcd"), programs.etcd.clone()),
        System::Nats | System::NatsSync => (Some("nats"), programs.nats.clone()),
        System::Postgres => (Some("postgres"), crate::systems::postgres::locate(&programs.postgres)?),
    };
    let printed = output(Command::new(&path).arg("--version"))?;
    let mut words = printed.split_whitespace().map(|word| word.trim_start_matches('v'));
    let version = words.find(|word| word.starts_with(|first: char| first.is_ascii_digit()));
    let version = version.with_context(|| format!("{} printed no version", path.display()))?;
    let Some(name) = peer.map(|peer| format!("{peer}-{version}")) else {
        return Ok(version.to_owned());
    };
    let mut releases = given
        .iter()
        .cloned()
        .chain(KNOWN.into_iter().flat_map(Release::from_str));
    let Some(Release { year, month, .. }) = releases.find(|release| release.name == name) else {
        return Ok(format!("{version}, age unknown (pass --released {name}=YYYY-MM)"));
    };
    let now = time::OffsetDateTime::now_utc();
    let months = (now.year() - i32::from(year)) * 12 + now.month() as i32 - i32::from(month);
    Ok(format!("{version}, released {year}-{month:02}, {months} months old"))
}
