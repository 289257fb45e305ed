//! `seachange app convert`: shows and controls the progress of converting rows to the newest shape, moving them to new
//! tables, and building new indexes.

use std::time::Duration;

use bytes::Bytes;
use client::Admin;
use client::wire::{
    ApplicationInfo, ConversionRecord, ConversionRequest, IndexRecord, InternalCommands, MoveRecord, RowsParameters,
};
use environment::Environment;

use crate::cli::connection::ClusterFlags;
use crate::cli::output;

/// Flags of `app convert`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Example:
  seachange app convert ledger --rows-per-second 2000")]
pub struct ConvertArguments {
    /// Name of the application
    pub app: String,
    /// Pause the conversion until --resume
    #[arg(long, conflicts_with = "resume")]
    pub pause: bool,
    /// Resume a paused conversion, or repeat a finished one that has failed rows (requires level 4)
    #[arg(long)]
    pub resume: bool,
    /// Process at most this many rows per second
    #[arg(long, value_name = "N")]
    pub rows_per_second: Option<u64>,
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

impl ConvertArguments {
    /// Applies any requested pause, resume or rate, and shows the progress.
    ///
    /// # Errors
    /// Fails if the cluster rejects the request or does not respond.
    pub async fn run(self, environment: Environment) -> anyhow::Result<()> {
        let admin = self.cluster.admin(&environment)?;
        let request = ConversionRequest {
            paused: (self.pause || self.resume).then_some(self.pause),
            rows_per_second: self.rows_per_second,
        };
        if request != ConversionRequest::default() {
            admin.control_conversion(&self.app, &request).await?;
        }
        let app = admin.app(&self.app).await?;
        if self.cluster.json {
            return app.conversions.iter().try_for_each(output::json);
        }
        for one in &app.moves {
            output::line(describe_move(one))?;
        }
        for index in app.indexes.iter().filter(|index| index.done_ms.is_none()) {
            output::line(describe_index_build(index))?;
        }
        // Released nodes lack the route, or the revert targets and the histories.
        let declared = admin.internal_commands(&app.name).await.unwrap_or_default();
        let migration = open_migration(&app, &declared);
        let mut pending = pending_conversions(&app, &declared, migration);
        if let Some(change) = app.change {
            // The blockers are optional here, so ignore a caller who may not see them.
            let blockers = admin.change(change).await.map(|it| it.blockers).unwrap_or_default();
            let checks = blockers.iter().filter(|it| it.code == "checked_rows");
            pending.extend(checks.map(|it| output::one_line(&it.what).to_string()));
        }
        if app.conversions.is_empty() && pending.is_empty() && app.moves.is_empty() {
            return output::line(format!("No rows of {} need to be converted.", self.app));
        }
        for conversion in &app.conversions {
            let state = match (conversion.done_ms, wait_reason(&app, migration, conversion)) {
                (Some(_), _) if conversion.paused => {
                    "done; paused, so the next conversion will wait for --resume".to_owned()
                }
                (Some(_), _) => "done".to_owned(),
                (None, Some(reason)) => reason,
                // The estimate is optional, so ignore errors. The first or last row may be unreadable.
                (None, None) => match self.estimate_progress(&admin, conversion).await.unwrap_or(None) {
                    Some(fraction) => describe_progress(conversion, fraction),
                    None => "in progress".to_owned(),
                },
            };
            let layout = describe_layout(&app, &declared, &conversion.table, conversion.to);
            output::line(describe(conversion, &layout, &state))?;
        }
        pending.iter().try_for_each(output::line)
    }

    /// Estimates the converted fraction of the table from the position of the current key between the first and last
    /// keys.
    async fn estimate_progress(&self, admin: &Admin, conversion: &ConversionRecord) -> anyhow::Result<Option<f64>> {
        let reached = &conversion.reached;
        let first = self.boundary_key(admin, conversion, None).await?;
        // Consider only keys with the same prefix. Otherwise, a single key `fees` after ten thousand `account-…` keys
        // would make the estimate almost zero.
        let prefix = prefix_before_digits(reached)
            .filter(|prefix| first.as_ref().is_some_and(|key| key.starts_with(prefix.as_bytes())));
        let last = self
            .boundary_key(admin, conversion, Some(prefix.unwrap_or_default()))
            .await?;
        Ok(first
            .zip(last)
            .map(|(first, last)| between(&first, reached.as_bytes(), &last)))
    }

    /// Returns the table's first key. If `last_of` is given, returns the last key that has `last_of` as its prefix
    /// instead.
    async fn boundary_key(
        &self,
        admin: &Admin,
        conversion: &ConversionRecord,
        last_of: Option<&str>,
    ) -> anyhow::Result<Option<Bytes>> {
        let parameters = RowsParameters {
            prefix: last_of.filter(|prefix| !prefix.is_empty()).map(str::to_owned),
            limit: Some(1),
            reverse: last_of.is_some(),
            ..RowsParameters::default()
        };
        let page = admin.scan_rows(&self.app, &conversion.table, &parameters).await?;
        Ok(page.rows.into_iter().next().map(|row| row.key))
    }
}

/// Returns the part of a key before its first digit, if it has one.
fn prefix_before_digits(key: &str) -> Option<&str> {
    key.find(|character: char| character.is_ascii_digit())
        .map(|at| &key[..at])
}

/// Returns the revertible change that pauses the conversions. On a node of an earlier release, every such change does.
fn open_migration(app: &ApplicationInfo, declared: &InternalCommands) -> Option<u64> {
    let (newest, targets) = (app.reversible?, &declared.revert_targets);
    if targets.is_empty() {
        return Some(newest);
    }
    Some(targets.iter().find(|target| target.has_migration)?.change)
}

/// Describes the tables whose conversion to the active version's shape has not started, because the upgrade can still
/// be reverted.
fn pending_conversions(app: &ApplicationInfo, declared: &InternalCommands, migration: Option<u64>) -> Vec<String> {
    let manifest = |number: u32| {
        let mut versions = app.versions.iter().map(|version| &version.manifest);
        versions.find(|manifest| manifest.version == number)
    };
    let (Some(change), Some(now)) = (migration, app.in_force.and_then(manifest)) else {
        return Vec::new();
    };
    let shape_of = |number: u32, table: &str| {
        let found = manifest(number)?.tables.iter().find(|known| known.name == table);
        found.map(|table| table.shape)
    };
    let is_pending = |name: &str, shape: u16| {
        let mut past_shapes = app.history.iter().filter_map(|switch| shape_of(switch.version, name));
        let mut started = app.conversions.iter();
        past_shapes.any(|before| before != shape)
            && !started.any(|started| started.table == name && started.to == shape)
    };
    let tables = now.tables.iter().filter(|table| is_pending(&table.name, table.shape));
    tables
        .map(|table| {
            format!(
                "{}: will be converted to {} once change {change} is finalized (seachange change finalize \
                     {change}); until then, each row is converted when it is read",
                table.name,
                describe_layout(app, declared, &table.name, table.shape)
            )
        })
        .collect()
}

/// Returns the reason why an unfinished conversion is not running, if any.
fn wait_reason(app: &ApplicationInfo, migration: Option<u64>, conversion: &ConversionRecord) -> Option<String> {
    match (&app.removed, migration) {
        (Some(_), _) => Some(format!("waiting, because {} was removed", app.name)),
        (None, Some(change)) => Some(format!("waiting, because change {change} can still be reverted")),
        (None, None) => conversion.paused.then(|| "paused".to_owned()),
    }
}

/// Returns the position of a key between two others, from 0 to 1, assuming that keys are uniformly distributed.
fn between(first: &[u8], key: &[u8], last: &[u8]) -> f64 {
    // The first or last row may have been inserted or deleted since the conversion reached `key`.
    if key <= first || key >= last {
        return if key >= last { 1.0 } else { 0.0 };
    }
    let equal = first.iter().zip(last).take_while(|(one, other)| one == other).count();
    let tails = [first, key, last].map(|key| {
        let tail = key.get(equal..).unwrap_or_default();
        tail.get(..CHARACTERS_MAX).unwrap_or(tail)
    });
    // Ignore everything after the first number or word, such as the part of a UUID from its first dash.
    let words = tails.map(|tail| {
        let end = tail.iter().position(|byte| !byte.is_ascii_alphanumeric());
        &tail[..end.unwrap_or(tail.len())]
    });
    let tails = if words.iter().any(|word| word.is_empty()) {
        tails
    } else {
        words
    };
    // Use the smallest alphabet that fits. For example, decimal keys use only ten of the 256 byte values.
    let fits = |alphabet: &&&[u8]| tails.iter().all(|tail| tail.iter().all(|byte| alphabet.contains(byte)));
    let alphabet = ALPHABETS.iter().find(fits);
    let size = alphabet.map_or(256, |alphabet| alphabet.len()) as f64;
    let digit = |byte: &u8| match alphabet {
        Some(alphabet) => alphabet.iter().position(|known| known == byte).unwrap_or_default() as f64,
        None => f64::from(*byte),
    };
    let [from, at, to] = tails.map(|tail| {
        let positions = tail.iter().rev().map(digit);
        positions.fold(0.0, |number, digit| (number + digit) / size)
    });
    ((at - from) / (to - from).max(f64::MIN_POSITIVE)).clamp(0.0, 1.0)
}

/// The number of characters after the common prefix that determine a key's position.
const CHARACTERS_MAX: usize = 8;
/// Common alphabets for keys, smallest first.
static ALPHABETS: [&[u8]; 4] = [
    b"0123456789",
    b"0123456789abcdef",
    b"abcdefghijklmnopqrstuvwxyz",
    b"0123456789abcdefghijklmnopqrstuvwxyz",
];

fn describe_move(one: &MoveRecord) -> String {
    let state = match (one.done_ms, one.switched) {
        (None, true) => "done; checking for rows with missing parts",
        (Some(_), true) => "done; writes are copied back until the change is finalized",
        (Some(_), false) => "done; new writes are copied over",
        (None, false) if one.paused => "paused until --resume",
        (None, false) => "in progress",
    };
    let subject = if one.from == one.to {
        format!("{}: converting", one.from)
    } else {
        format!("{} to {}: moving", one.from, one.to)
    };
    let mut text = format!(
        "{subject} rows, {state}; {} rows so far, at most {} per second",
        output::grouped(one.looked),
        output::grouped(one.rows_per_second)
    );
    for sample in &one.samples {
        text += &format!("\n  {}", output::one_line(sample));
    }
    text
}

fn describe_index_build(index: &IndexRecord) -> String {
    let state = if index.paused {
        "paused until --resume"
    } else {
        "in progress"
    };
    format!(
        "index {} of {}: building, {state}; {} rows so far, at most {} per second",
        index.name,
        index.table,
        output::grouped(index.looked),
        output::grouped(index.rows_per_second)
    )
}

/// Names a derived shape by the first version that has it, because the author of a migration never sees shapes.
fn describe_layout(app: &ApplicationInfo, declared: &InternalCommands, table: &str, shape: u16) -> String {
    let mut manifests = app.versions.iter().map(|it| &it.manifest);
    let first = manifests.find(|it| it.tables.iter().any(|it| it.name == table && it.shape == shape));
    let derived = first.filter(|it| declared.migrations.contains_key(&it.version));
    derived.map_or(format!("shape {shape}"), |it| {
        format!("the layout of version {}", it.version)
    })
}

fn describe(conversion: &ConversionRecord, layout: &str, state: &str) -> String {
    let ConversionRecord {
        table,
        looked,
        converted,
        failed,
        ..
    } = conversion;
    let already = looked.saturating_sub(*converted).saturating_sub(*failed);
    let [looked, converted, already, failed] = [*looked, *converted, already, *failed].map(output::grouped);
    let mut text = format!(
        "{table}: to {layout}, {state}; {looked} rows checked: {converted} converted, {already} already had \
             that layout, {failed} failed; at most {} per second",
        output::grouped(conversion.rows_per_second)
    );
    for sample in &conversion.samples {
        let (key, reason) = (output::one_line(&sample.key), output::one_line(&sample.why));
        text += &format!("\n  {key}: {reason}");
    }
    text
}

/// Describes the estimated progress, the total number of rows, and the time remaining at the maximum rate.
fn describe_progress(conversion: &ConversionRecord, fraction: f64) -> String {
    let percent = format!("about {:.0} % (estimated from the keys)", fraction * 100.0);
    if conversion.looked == 0 || fraction < PROGRESS_MIN {
        return percent;
    }
    let rows = conversion.looked as f64 / fraction;
    let left = (rows - conversion.looked as f64) / conversion.rows_per_second.max(1) as f64;
    let left = humantime::format_duration(Duration::from_secs(left.ceil() as u64));
    format!(
        "{percent} of about {} rows, at least {left} remaining",
        output::grouped(rows as u64)
    )
}

/// The minimum converted fraction that is required to extrapolate the total number of rows.
const PROGRESS_MIN: f64 = 0.01;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_position_is_interpolated() {
        let at = |key: &str| between(b"account-00000", key.as_bytes(), b"account-99999");
        assert_eq!(at(""), 0.0);
        assert_eq!(at("account-99999"), 1.0);
        for (key, fraction) in [("account-01000", 0.01), ("account-19999", 0.2), ("account-50000", 0.5)] {
            assert!((at(key) - fraction).abs() < 0.001, "{key}: {}", at(key));
        }
        assert_eq!(between(b"a", b"a", b"a"), 1.0);
        let random = between(b"00a1-", b"8fff-", b"ffe0-");
        assert!((random - 0.5).abs() < 0.1, "{random}");
        assert_eq!(prefix_before_digits("account-0012"), Some("account-"));
        assert_eq!(prefix_before_digits("ada"), None);
        let names = between(b"ada", b"nina", b"zoe");
        assert!((names - 0.5).abs() < 0.05, "{names}");
        let bytes = between(&[0, 0], &[128, 0], &[255, 255]);
        assert!((bytes - 0.5).abs() < 0.01, "{bytes}");
    }
}
