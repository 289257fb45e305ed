//! Text and JSON output. A closed pipe is returned as an error instead of causing a panic.
//!
//! All text output passes through [`escaped`], so that text from users and applications cannot control the terminal.
//! Inside a line, a cell or a value, such text cannot start a new line either.

mod object;

use std::borrow::Cow;
use std::io::Write;
use std::time::{Duration, UNIX_EPOCH};

pub use client::health::format::grouped;
use client::wire::Row;
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use serde::Serialize;
use serde::de::IgnoredAny;
use unicode_width::UnicodeWidthStr;

pub use self::object::JsonObject;
use super::exit;
use super::style::{self, Highlight};
use crate::cli::log;

/// Writes escaped text and a newline to standard output.
///
/// # Errors
/// Standard output is closed.
pub fn line(text: impl AsRef<str>) -> anyhow::Result<()> {
    unescaped_line(&escaped(text.as_ref()))
}

/// Writes trusted text and a newline to standard output, without escaping.
///
/// # Errors
/// Standard output is closed.
pub fn unescaped_line(text: &str) -> anyhow::Result<()> {
    let mut out = std::io::stdout().lock();
    out.write_all(text.as_bytes())?;
    out.write_all(b"\n")?;
    out.flush()?;
    Ok(())
}

/// Writes raw bytes to standard output, without a newline.
///
/// # Errors
/// Standard output is closed.
pub fn bytes(bytes: &[u8]) -> anyhow::Result<()> {
    let mut out = std::io::stdout().lock();
    out.write_all(bytes)?;
    out.flush()?;
    Ok(())
}

/// Writes a value as one line of JSON to standard output.
///
/// # Errors
/// Standard output is closed.
pub fn json(value: &impl Serialize) -> anyhow::Result<()> {
    unescaped_line(&serde_json::to_string(value)?)
}

/// Writes `value` as JSON if `is_json` is set, and otherwise `text`.
///
/// # Errors
/// Standard output is closed.
pub fn json_or_line(is_json: bool, value: &impl Serialize, text: impl AsRef<str>) -> anyhow::Result<()> {
    if is_json { json(value) } else { line(text) }
}

/// Writes a row as JSON, or as its key and document separated by a tab.
///
/// # Errors
/// Standard output is closed.
pub fn row(is_json: bool, row: &Row) -> anyhow::Result<()> {
    if is_json {
        return json(row);
    }
    line(format!("{}\t{}", text(&row.key), text(&row.document)))
}

/// Writes a progress message to standard error, so that it does not mix with the result. Write errors are ignored. A
/// serving process writes the message through its non-blocking log.
pub fn progress(text: impl AsRef<str>) {
    if let Some(log) = log::running() {
        return log.add(format!("{}\n", text.as_ref()).into_bytes());
    }
    let mut out = std::io::stderr().lock();
    let _ = writeln!(out, "{}", escaped(text.as_ref()));
}

/// Escapes control characters as in JSON, except newlines and tabs. Converts our own colour markers into terminal
/// escape sequences.
pub(crate) fn escaped(text: &str) -> Cow<'_, str> {
    escape(text, |character| matches!(character, '\n' | '\t'))
}

/// Escapes control characters as in JSON, including newlines and tabs, for text inside a line.
#[must_use]
pub fn one_line(text: &str) -> Cow<'_, str> {
    escape(text, |_| false)
}

fn escape(text: &str, is_retained: fn(char) -> bool) -> Cow<'_, str> {
    let needs_escape = |character: char| is_control_or_bidi(character) && !is_retained(character);
    if !text.contains(needs_escape) {
        return Cow::Borrowed(text);
    }
    let mark = style::colour_mark();
    let is_final = is_retained('\n');
    let mut out = String::with_capacity(text.len() + 16);
    let mut rest = text;
    while let Some(at) = rest.find(needs_escape) {
        out.push_str(&rest[..at]);
        rest = &rest[at..];
        if let Some(after) = rest.strip_prefix(mark) {
            // Text that is embedded in a line is escaped again when the whole line is printed, so the colour marker
            // must be preserved until then.
            out.push_str(if is_final { "\u{1b}" } else { mark });
            rest = after;
            continue;
        }
        let mut characters = rest.chars();
        match characters.next() {
            Some('\n') => out.push_str("\\n"),
            Some('\r') => out.push_str("\\r"),
            Some('\t') => out.push_str("\\t"),
            Some(character) => out.push_str(&format!("\\u{:04x}", u32::from(character))),
            None => {}
        }
        rest = characters.as_str();
    }
    out.push_str(rest);
    Cow::Owned(out)
}

/// Returns whether a character is a control character, or changes the direction of the text.
fn is_control_or_bidi(character: char) -> bool {
    character.is_control()
        || matches!(character, '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Joins lines with newlines, escaping each so that user text cannot add lines.
#[must_use]
pub fn joined(lines: &[String]) -> String {
    lines.iter().map(|line| one_line(line)).collect::<Vec<_>>().join("\n")
}

/// Writes a command's final error to standard error, as text or as one JSON object.
pub fn error(error: &anyhow::Error, json: bool) {
    if json {
        progress(exit::to_json(error).to_string());
    } else {
        let program = style::paint_error("seachange:", Highlight::Bad);
        progress(format!("{program} {error:#}"));
    }
}

/// Progress template for a known total size.
const BAR_TEMPLATE: &str = "{bar:30} {percent:>3}%  {msg}  {eta} left";
/// Progress template for an unknown total size.
const SPINNER_TEMPLATE: &str = "{spinner} {msg}";

/// A progress bar on standard error. It is only shown on a terminal.
#[derive(Debug)]
pub struct Progress {
    bar: ProgressBar,
}

impl Progress {
    /// Creates a bar, or a spinner if the total is unknown. Nothing is shown if `quiet` is set.
    #[must_use]
    pub fn new(bytes_total: Option<u64>, quiet: bool) -> Progress {
        if quiet {
            return Progress {
                bar: ProgressBar::hidden(),
            };
        }
        let template = match bytes_total {
            Some(_) => BAR_TEMPLATE,
            None => SPINNER_TEMPLATE,
        };
        // Both templates are constants, and a test checks that they parse.
        let style = ProgressStyle::with_template(template).unwrap_or_else(|_| ProgressStyle::default_bar());
        let bar = ProgressBar::with_draw_target(bytes_total, ProgressDrawTarget::stderr());
        Progress {
            bar: bar.with_style(style),
        }
    }

    /// Updates the position and the message. This can be called often, because the bar is redrawn only a few times per
    /// second.
    pub fn show(&self, bytes: u64, text: impl FnOnce() -> String) {
        if !self.bar.is_hidden() {
            self.bar.set_message(escaped(&text()).into_owned());
            self.bar.set_position(bytes);
        }
    }

    /// Removes the bar from the terminal.
    pub fn clear(&self) {
        self.bar.finish_and_clear();
    }
}

/// A block of lines on standard error that is redrawn in place. It is only shown on a terminal.
#[derive(Debug)]
pub struct Panel {
    bar: ProgressBar,
}

impl Panel {
    /// Hides the panel while `print` writes to standard error.
    pub fn suspend(&self, print: impl FnOnce()) {
        self.bar.suspend(print);
    }

    /// Creates an empty panel. Nothing is shown if `quiet` is set.
    #[must_use]
    pub fn new(quiet: bool) -> Panel {
        let target = if quiet {
            ProgressDrawTarget::hidden()
        } else {
            ProgressDrawTarget::stderr()
        };
        let style = ProgressStyle::with_template("{msg}").unwrap_or_else(|_| ProgressStyle::default_bar());
        Panel {
            bar: ProgressBar::with_draw_target(None, target).with_style(style),
        }
    }

    /// Returns whether the panel is visible.
    #[must_use]
    pub fn is_visible(&self) -> bool {
        !self.bar.is_hidden()
    }

    /// Replaces the panel's contents.
    pub fn show(&self, lines: String) {
        self.bar.set_message(escaped(&lines).into_owned());
        self.bar.tick();
    }

    /// Writes a line to standard output, above the panel.
    ///
    /// # Errors
    /// See [`line`].
    pub fn above(&self, text: impl AsRef<str>) -> anyhow::Result<()> {
        self.bar.suspend(|| line(text))
    }
}

impl Drop for Panel {
    fn drop(&mut self) {
        self.bar.finish_and_clear();
    }
}

/// Formats a table with a heading. See [`columns`].
#[must_use]
pub fn table<const N: usize>(heading: [&str; N], rows: impl IntoIterator<Item = [String; N]>) -> String {
    let rows = std::iter::once(heading.map(str::to_owned)).chain(rows);
    columns(&rows.map(Vec::from).collect::<Vec<_>>())
}

/// Formats names and their values as two columns. See [`columns`].
#[must_use]
pub fn fields<'a>(fields: impl IntoIterator<Item = (&'a str, String)>) -> String {
    let rows = fields.into_iter().map(|(name, value)| vec![name.to_owned(), value]);
    columns(&rows.collect::<Vec<_>>())
}

/// Formats a table in which each column is as wide as its widest cell. The first row is the heading. Cells are
/// escaped with [`one_line`].
#[must_use]
pub fn columns(rows: &[Vec<String>]) -> String {
    let one_line = |row: &Vec<String>| row.iter().map(|cell| one_line(cell).into_owned()).collect();
    let rows: Vec<Vec<String>> = rows.iter().map(one_line).collect();
    let count = rows.iter().map(Vec::len).max().unwrap_or(0);
    let width = |column: usize| {
        let cells = rows.iter().filter_map(|row| row.get(column));
        cells.map(|cell| cell.width()).max().unwrap_or(0)
    };
    let widths: Vec<usize> = (0..count).map(width).collect();
    let line = |row: &Vec<String>| {
        // `format!` pads by characters, but a character occupies zero, one or two terminal columns.
        let pad = |(cell, width): (&String, &usize)| format!("{cell}{}", " ".repeat(width - cell.width()));
        let cells = row.iter().zip(&widths).map(pad);
        cells.collect::<Vec<_>>().join("  ").trim_end().to_owned()
    };
    let lines = rows.iter().map(line).enumerate().map(|(at, line)| match at {
        0 => style::paint(&line, Highlight::Heading),
        _ => line,
    });
    lines.collect::<Vec<_>>().join("\n")
}

/// Formats an application's bytes for display inside a line: as text if they are UTF-8, and otherwise as a byte count.
#[must_use]
pub fn text(bytes: &[u8]) -> String {
    let text = whole_text(bytes);
    // In valid JSON, raw newlines and tabs can only occur between tokens, so they can be replaced with spaces.
    let is_wrapped = text.contains(['\n', '\r', '\t']) && serde_json::from_slice::<IgnoredAny>(bytes).is_ok();
    if is_wrapped {
        one_line(&text.replace(['\n', '\r', '\t'], " ")).into_owned()
    } else {
        one_line(&text).into_owned()
    }
}

/// Like [`text`], but preserves newlines, for output that stands alone.
#[must_use]
pub fn whole_text(bytes: &[u8]) -> String {
    match std::str::from_utf8(bytes) {
        Ok(text) => text.to_owned(),
        Err(_) => format!("({} bytes of binary data; --json shows them in base64)", bytes.len()),
    }
}

/// Formats the time from `now_ms` to `until_ms`, rounded up to seconds. Both are milliseconds since the Unix epoch.
#[must_use]
pub fn time_left(until_ms: u64, now_ms: u64) -> humantime::FormattedDuration {
    let seconds = until_ms.saturating_sub(now_ms).div_ceil(1000);
    humantime::format_duration(Duration::from_secs(seconds))
}

/// Returns the average rate per second.
#[must_use]
pub fn per_second(count: u64, elapsed: Duration) -> u64 {
    let us = elapsed.as_micros().max(1);
    u64::try_from(u128::from(count) * 1_000_000 / us).unwrap_or(u64::MAX)
}

/// Formats milliseconds since the Unix epoch as an RFC 3339 timestamp.
#[must_use]
pub fn date(ms: u64) -> String {
    let time = UNIX_EPOCH + Duration::from_millis(ms.min(DATE_MS_MAX));
    humantime::format_rfc3339_seconds(time).to_string()
}

/// The end of the year 9999, the latest time that RFC 3339 can represent.
const DATE_MS_MAX: u64 = 253_402_300_799_000;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_align_wide_and_combining_characters() {
        let rows = [["KEY", "N"], ["日本語", "1"], ["e\u{301}", "2"], ["abcd", "3"]];
        let table = columns(&rows.map(|row| row.map(str::to_owned).to_vec()));
        let lines: Vec<&str> = table.lines().skip(1).collect();
        assert_eq!(lines, ["日本語  1", "e\u{301}       2", "abcd    3"]);
    }

    #[test]
    fn thousands_are_grouped() {
        for (number, text) in [(0, "0"), (999, "999"), (1000, "1,000"), (1_234_567, "1,234,567")] {
            assert_eq!(grouped(number), text);
        }
    }

    #[test]
    fn user_text_cannot_control_the_terminal() {
        let hostile = "red\u{1b}[31m\u{9b}0m\u{7f}\u{202e}\nada\t1";
        assert_eq!(escaped(hostile), "red\\u001b[31m\\u009b0m\\u007f\\u202e\nada\t1");
        assert_eq!(one_line(hostile), "red\\u001b[31m\\u009b0m\\u007f\\u202e\\nada\\t1");
        assert_eq!(joined(&[hostile.to_owned(), "zwölf".into()]).lines().count(), 2);
        let rows = [vec!["name".to_owned()], vec![hostile.to_owned()]];
        assert_eq!(columns(&rows).lines().count(), 2);
        // Coloured text keeps its colour through both escaping steps.
        let mark = style::colour_mark();
        let painted = format!("{mark}[32mgood{mark}[0m \u{1b}[31m");
        assert_eq!(escaped(&one_line(&painted)), "\u{1b}[32mgood\u{1b}[0m \\u001b[31m");
    }

    #[test]
    fn documents_are_flattened_to_one_line() {
        assert_eq!(text(b"{\n\t\"a\": \"x\\ny\"\n}"), "{  \"a\": \"x\\ny\" }");
        assert_eq!(text(b"a\nb"), "a\\nb");
        assert_eq!(whole_text(b"a\nb"), "a\nb");
        assert!(text(b"\xff").contains("1 bytes"));
    }

    #[test]
    fn progress_templates_parse() {
        for template in [BAR_TEMPLATE, SPINNER_TEMPLATE] {
            assert!(ProgressStyle::with_template(template).is_ok());
        }
        // A hidden bar must not evaluate its message.
        let progress = Progress::new(Some(10), true);
        progress.show(5, || unreachable!("the bar is hidden"));
        progress.clear();
    }

    #[test]
    fn columns_fit_their_widest_cell() {
        let rows = [["name", "at"], ["a", "127.0.0.1:1"]].map(|row| row.map(str::to_owned).to_vec());
        assert_eq!(columns(&rows), "name  at\na     127.0.0.1:1");
    }
}
