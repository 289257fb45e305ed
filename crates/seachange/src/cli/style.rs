//! Coloured terminal output.

use std::hash::{BuildHasher, RandomState};
use std::io::IsTerminal;
use std::sync::OnceLock;

use clap::builder::styling::{AnsiColor, Style};

/// When to use coloured output.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, clap::ValueEnum)]
pub enum ColorWhen {
    /// Use colours on a terminal, unless `NO_COLOR` is set or `TERM` is `dumb`
    #[default]
    Auto,
    /// Always use colours
    Always,
    /// Never use colours
    Never,
}

/// The role of a piece of text, which determines its colour.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Highlight {
    /// A table heading.
    Heading,
    /// A success or a healthy state.
    Good,
    /// An error or a problem.
    Bad,
    /// Something noteworthy that is not a problem.
    Notable,
}

/// The process-wide colour mode, set once before any output.
static CHOSEN: OnceLock<ColorWhen> = OnceLock::new();

/// Sets the process-wide colour mode. Only the first call has an effect.
pub fn choose(when: ColorWhen) {
    let _ = CHOSEN.set(when);
}

/// Returns whether standard output is coloured.
#[must_use]
pub fn on_stdout() -> bool {
    use_colours(chosen(), std::io::stdout().is_terminal(), &from_environment)
}

/// Returns whether standard error is coloured. This is decided separately, because either stream may be redirected.
#[must_use]
pub fn on_stderr() -> bool {
    use_colours(chosen(), std::io::stderr().is_terminal(), &from_environment)
}

/// Returns the placeholder for the escape character in this program's colour codes. [`super::output`] replaces it when
/// it writes the text. The placeholder is random, so that untrusted text cannot contain it.
pub(crate) fn colour_mark() -> &'static str {
    static MARK: OnceLock<String> = OnceLock::new();
    MARK.get_or_init(|| format!("\u{1b}{:016x}", RandomState::new().hash_one(0)))
}

/// Colours text for standard output. The result must be written through [`super::output`].
#[must_use]
pub fn paint(text: &str, mark: Highlight) -> String {
    painted(text, mark, on_stdout())
}

/// Colours text for standard error. The result must be written through [`super::output`].
#[must_use]
pub fn paint_error(text: &str, mark: Highlight) -> String {
    painted(text, mark, on_stderr())
}

fn chosen() -> ColorWhen {
    CHOSEN.get().copied().unwrap_or_default()
}

fn from_environment(name: &str) -> Option<String> {
    std::env::var(name).ok()
}

/// Returns whether to use colours. `NO_COLOR` applies if it is not empty; see <https://no-color.org>.
fn use_colours(when: ColorWhen, terminal: bool, variable: &dyn Fn(&str) -> Option<String>) -> bool {
    match when {
        ColorWhen::Always => true,
        ColorWhen::Never => false,
        ColorWhen::Auto => {
            let no_color = variable("NO_COLOR").is_some_and(|value| !value.is_empty());
            let dumb = variable("TERM").is_some_and(|value| value == "dumb");
            terminal && !no_color && !dumb
        }
    }
}

fn painted(text: &str, mark: Highlight, coloured: bool) -> String {
    if !coloured || text.is_empty() {
        return text.to_owned();
    }
    let style = match mark {
        Highlight::Heading => Style::new().bold(),
        Highlight::Good => AnsiColor::Green.on_default(),
        Highlight::Bad => AnsiColor::Red.on_default().bold(),
        Highlight::Notable => AnsiColor::Yellow.on_default(),
    };
    let colour = |code: String| code.replace('\u{1b}', colour_mark());
    format!("{}{text}{}", colour(style.to_string()), colour(format!("{style:#}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn colours_follow_terminal_and_flag() {
        let none = |_: &str| None;
        let no_color = |name: &str| (name == "NO_COLOR").then(|| "1".to_owned());
        let empty = |name: &str| (name == "NO_COLOR").then(String::new);
        let dumb = |name: &str| (name == "TERM").then(|| "dumb".to_owned());
        assert!(use_colours(ColorWhen::Auto, true, &none));
        assert!(!use_colours(ColorWhen::Auto, false, &none));
        assert!(!use_colours(ColorWhen::Auto, true, &no_color));
        assert!(use_colours(ColorWhen::Auto, true, &empty));
        assert!(!use_colours(ColorWhen::Auto, true, &dumb));
        assert!(use_colours(ColorWhen::Always, false, &no_color));
        assert!(!use_colours(ColorWhen::Never, true, &none));
    }

    #[test]
    fn uncoloured_text_is_unchanged() {
        assert_eq!(painted("all is well", Highlight::Good, false), "all is well");
        let painted_well = painted("all is well", Highlight::Good, true);
        assert_eq!(
            crate::cli::output::escaped(&painted_well),
            "\u{1b}[32mall is well\u{1b}[0m"
        );
        assert_eq!(painted("", Highlight::Bad, true), "");
    }
}
