//! `seachange man-pages`: writes a manual page for every command.

use std::io;
use std::path::{Path, PathBuf};

use anyhow::Context;
use clap::CommandFactory;
use clap_mangen::Man;
use clap_mangen::roff::{Roff, roman};

/// Flags of `man-pages`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Example:
  seachange man-pages ~/.local/share/man/man1")]
pub struct Arguments {
    /// Directory for the pages; it is created if it does not exist
    pub directory: PathBuf,
}

impl Arguments {
    /// Writes the pages, and replaces existing pages of the same names.
    ///
    /// # Errors
    /// The directory or a page cannot be written.
    pub fn run(self) -> anyhow::Result<()> {
        let mut command = super::Arguments::command().disable_help_subcommand(true);
        command.build();
        std::fs::create_dir_all(&self.directory)
            .and_then(|()| write_pages(&command, &self.directory))
            .with_context(|| format!("cannot write the manual pages to {}", self.directory.display()))
    }
}

/// Writes the pages of a command and of its subcommands.
fn write_pages(command: &clap::Command, directory: &Path) -> io::Result<()> {
    // `Man` would reflow the examples into one paragraph, so they are rendered separately.
    let without_examples = command.clone().after_help(None::<&str>).after_long_help(None::<&str>);
    // `Man` would also omit the descriptions that only `--help` shows, and `-h` does not.
    let man = Man::new(without_examples.mut_args(|argument| argument.hide_short_help(false)))
        // An empty date must be quoted, or the following fields of the title line would take its place.
        .date(r#""""#)
        .source(concat!("Seachange ", env!("CARGO_PKG_VERSION")))
        .manual("Seachange Manual");
    let mut page = Vec::new();
    man.render(&mut page)?;
    if let Some(examples) = command.get_after_long_help().or(command.get_after_help()) {
        render_examples(&examples.to_string()).to_writer(&mut page)?;
    }
    std::fs::write(directory.join(man.get_filename()), page)?;
    let mut visible = command.get_subcommands().filter(|inner| !inner.is_hide_set());
    visible.try_for_each(|inner| write_pages(inner, directory))
}

/// Renders the text that follows a command's help. Indented lines keep their line breaks.
fn render_examples(text: &str) -> Roff {
    let mut roff = Roff::new();
    roff.control("SH", ["EXAMPLES"]);
    for line in text.lines().filter(|line| !matches!(*line, "Example:" | "Examples:")) {
        if line.is_empty() {
            roff.control("PP", []);
        } else if line.starts_with(' ') {
            roff.control("nf", []).text([roman(line)]).control("fi", []);
        } else {
            roff.text([roman(line)]);
        }
    }
    roff
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nested_commands_have_pages_with_examples() {
        let parent = tempfile::tempdir().unwrap();
        let directory = parent.path().join("man1");
        let read = |name: &str| std::fs::read_to_string(parent.path().join("man1").join(name));
        Arguments { directory }.run().unwrap();
        assert!(read("seachange.1").unwrap().contains(r"seachange\-app(1)"));
        let page = read("seachange-app-install.1").unwrap();
        assert_eq!(
            page.matches(r"seachange app install apps/ledger\-1").count(),
            1,
            "{page}"
        );
        assert!(page.contains(".SH EXAMPLES\n.nf\n"), "{page}");
        assert!(page.contains("Use a cluster that was saved"), "{page}");
        assert!(read("seachange-help.1").is_err());
    }
}
