//! Lists the state of an application that an export omits.

use client::wire::{Code, Rows, TimersParameters};
use client::{Admin, Error};
use serde::Serialize;

use crate::cli::exit::CliError;
use crate::cli::output;

/// The number of timers that are read to count them. A larger number is reported as a lower bound.
const TIMERS_COUNTED_MAX: usize = 1000;

/// State that exists, or may exist, and that the export does not contain.
#[derive(Debug, Serialize)]
pub(super) struct Omission {
    /// The machine-readable kind, such as `stream`.
    #[serde(rename = "omitted")]
    code: &'static str,
    /// The name that accepts the omission.
    pub name: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    count: Option<u64>,
    message: String,
}

impl Omission {
    pub fn new(code: &'static str, name: String, count: Option<u64>, message: String) -> Omission {
        Omission {
            code,
            name,
            count,
            message,
        }
    }

    /// Returns the omission of an export from a node of release 0.2.0.
    pub fn of_expiry_times(application: &str) -> Omission {
        let message = "any expiry times, because the node runs a release before 0.3.0. To keep them, upgrade the node, \
                       or migrate from the running cluster";
        Omission::new(
            "expiry_times",
            format!("{application}:expiry"),
            None,
            message.to_owned(),
        )
    }

    /// Writes the omission to standard error, because standard output may carry the rows.
    pub fn report(&self, is_json: bool) {
        match serde_json::to_string(self) {
            Ok(line) if is_json => output::progress(line),
            _ => output::progress(format!("warning: the export omits {}", output::one_line(&self.message))),
        }
    }
}

/// Fails unless `excluded` has the name of every omission.
pub(super) fn require_accepted(omissions: &[Omission], excluded: &[String]) -> Result<(), CliError> {
    let names = omissions.iter().map(|omission| &omission.name);
    let mut names: Vec<&String> = names.filter(|name| !excluded.contains(name)).collect();
    names.sort();
    names.dedup();
    if names.is_empty() {
        return Ok(());
    }
    let flags = Vec::from_iter(names.iter().map(|name| format!("--exclude {}", output::one_line(name))));
    let remedy = format!("Nothing was written. Accept each omission by name: {}", flags.join(" "));
    Err(CliError::failed(
        "the export would omit state of the application",
        remedy,
    ))
}

/// Returns the state outside the application's tables. A list that cannot be read is itself reported as an omission,
/// because the caller may have the permission to read only some tables.
pub(super) async fn outside_tables(admin: &Admin, application: &str) -> Vec<Omission> {
    let page = TimersParameters {
        limit: Some(TIMERS_COUNTED_MAX),
        ..TimersParameters::default()
    };
    let (streams, consumers, pending, failed, calls, retained, remainders) = futures::join!(
        streams(admin, application),
        consumers(admin, application),
        admin.timers(application, &page),
        admin.failed_timers(application, &page),
        calls(admin, application),
        retained_tables(admin, application),
        remainders(admin, application),
    );
    let pending = pending.map(|page| timers("pending_timers", format!("{application}:timers"), "pending", &page));
    let failed = failed.map(|page| timers("failed_timers", format!("{application}:failed-timers"), "failed", &page));
    let mut omissions = Vec::new();
    for (kind, result) in [
        ("streams", streams),
        ("consumers", consumers),
        ("timers", pending),
        ("failed-timers", failed),
        ("calls", calls),
        ("retained-tables", retained),
        ("remainders", remainders),
    ] {
        match result {
            Ok(found) => omissions.extend(found),
            // The node's release or the cluster's level does not have this kind of state.
            Err(error) if matches!(error.code(), Code::NotFound | Code::UnknownTable) => {}
            Err(error) => {
                let message = format!(
                    "any {}, which could not be listed ({})",
                    kind.replace('-', " "),
                    error.code()
                );
                omissions.push(Omission::new("unknown", format!("{application}:{kind}"), None, message));
            }
        }
    }
    omissions
}

/// Returns whether a stream belongs to the application, and is not derived from its rows as a feed or a journal is.
fn has_events_of(stream: &str, application: &str) -> bool {
    stream.split_once('.').is_some_and(|(owner, _)| owner == application) && !stream.ends_with(".changes")
}

async fn streams(admin: &Admin, application: &str) -> Result<Vec<Omission>, Error> {
    let mut omissions = Vec::new();
    for stream in admin.streams().await?.streams {
        let (name, events) = (stream.name, stream.end.saturating_sub(stream.start));
        if events > 0 && has_events_of(&name, application) {
            let message = format!("stream {name} (retained events: {})", output::grouped(events));
            omissions.push(Omission::new("stream", name, Some(events), message));
        }
    }
    Ok(omissions)
}

async fn consumers(admin: &Admin, application: &str) -> Result<Vec<Omission>, Error> {
    let mut consumers = admin.consumers().await?.consumers;
    consumers.retain(|consumer| has_events_of(&consumer.stream, application));
    let count = consumers.len() as u64;
    let message = format!("the positions of consumers: {}", output::grouped(count));
    let omission = Omission::new("consumers", format!("{application}:consumers"), Some(count), message);
    Ok(Vec::from_iter((count > 0).then_some(omission)))
}

fn timers(code: &'static str, name: String, state: &str, page: &Rows) -> Vec<Omission> {
    let (count, bound) = (page.rows.len() as u64, if page.more { "at least " } else { "" });
    let message = format!("{state} timers: {bound}{}", output::grouped(count));
    Vec::from_iter((count > 0).then(|| Omission::new(code, name, Some(count), message)))
}

async fn calls(admin: &Admin, application: &str) -> Result<Vec<Omission>, Error> {
    let counts = admin.call_summary().await?.counts;
    let own = counts.iter().filter(|count| count.application == application);
    let count: u64 = own.map(|count| count.pending + count.failed).sum();
    let message = format!("pending and failed calls: {}", output::grouped(count));
    let omission = Omission::new("calls", format!("{application}:calls"), Some(count), message);
    Ok(Vec::from_iter((count > 0).then_some(omission)))
}

async fn retained_tables(admin: &Admin, application: &str) -> Result<Vec<Omission>, Error> {
    let omission = |table: String| {
        let message = format!("table {table}, which is retained although the active version does not declare it");
        Omission::new("retained_table", format!("{application}.{table}"), None, message)
    };
    Ok(admin
        .app(application)
        .await?
        .kept_tables
        .into_iter()
        .map(omission)
        .collect())
}

async fn remainders(admin: &Admin, application: &str) -> Result<Vec<Omission>, Error> {
    let tables = admin.journals().await?.remainders.into_iter();
    let omissions = tables.filter(|it| it.application == application).map(|it| {
        let (table, count) = (it.table, output::grouped(it.count));
        let more = if it.converting {
            " so far, with rows still to convert"
        } else {
            ""
        };
        let message = format!("the reverted or displaced values of table {table} (remainders: {count}{more})");
        Omission::new(
            "remainders",
            format!("{application}.{table}:remainders"),
            (!it.converting).then_some(it.count),
            message,
        )
    });
    Ok(omissions.collect())
}
