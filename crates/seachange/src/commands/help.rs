//! The top-level help, which groups the commands by purpose.

use std::fmt::Write;

use clap::CommandFactory;

use super::Arguments;

/// The headings of `seachange --help`, each with its commands in display order.
const GROUPS: [(&str, &[&str]); 8] = [
    ("Running Seachange", &["serve", "gateway", "demo", "bench"]),
    (
        "Applications and upgrades",
        &["app", "diff", "apply", "change", "call", "log", "repair"],
    ),
    (
        "Reading and writing data",
        &["send", "get", "scan", "query", "watch", "collection"],
    ),
    (
        "Streams and Kafka topics",
        &["tail", "stream", "consumer", "topic", "group"],
    ),
    (
        "Cluster administration",
        &[
            "status", "doctor", "members", "standby", "settings", "roll", "level", "migrate",
        ],
    ),
    (
        "Backup and recovery",
        &[
            "backup", "restore", "resume", "verify", "rebuild", "recover", "replay", "entry",
        ],
    ),
    (
        "Security",
        &["cert", "tls", "admission", "access", "role", "token", "audit"],
    ),
    ("Command-line setup", &["context", "completions", "man-pages"]),
];

/// Returns the definition of the command line, with the grouped help. Clap itself lists all subcommands under one
/// heading.
pub(super) fn command() -> clap::Command {
    let command = Arguments::command();
    let (header, literal) = (command.get_styles().get_header(), command.get_styles().get_literal());
    let names = command.get_subcommands().map(clap::Command::get_name);
    let width = names.map(str::len).max().unwrap_or(0);
    let mut template = String::from("{about-with-newline}\n{usage-heading} {usage}\n");
    // Writing to a `String` cannot fail.
    for (heading, names) in GROUPS {
        let _ = writeln!(template, "\n{header}{heading}:{header:#}");
        for subcommand in names.iter().filter_map(|name| command.find_subcommand(name)) {
            let name = subcommand.get_name();
            let about = subcommand.get_about().map(ToString::to_string).unwrap_or_default();
            let _ = writeln!(template, "  {literal}{name:width$}{literal:#}  {about}");
        }
    }
    let _ = write!(template, "\n{header}Options:{header:#}\n{{options}}{{after-help}}");
    command.help_template(template)
}

#[cfg(test)]
mod tests {
    use clap::{Arg, Args, Command, Parser};

    use super::*;
    use crate::cli::connection::ClusterFlags;

    #[test]
    fn every_command_is_in_exactly_one_group() {
        let mut grouped: Vec<&str> = GROUPS.iter().flat_map(|(_, names)| names.iter().copied()).collect();
        let command = command();
        let mut defined: Vec<&str> = command.get_subcommands().map(Command::get_name).collect();
        grouped.sort_unstable();
        defined.sort_unstable();
        assert_eq!(grouped, defined);
        let help = command.clone().render_help().to_string();
        for name in defined {
            assert_eq!(help.matches(&format!("\n  {name} ")).count(), 1, "{name}: {help}");
        }
    }

    /// A command line, in which `_` stands for the name; the name in the help; and the released name.
    const RENAMED: [(&str, &str, &str); 18] = [
        ("access _", "bootstrap", "begin"),
        ("role _ clerk ada", "grant", "give"),
        ("role _ clerk ada", "revoke", "take"),
        ("tls _", "allow-plaintext", "relax"),
        ("change _ 15 c", "proceed-without", "without"),
        ("members _ b", "transfer-leadership", "lead"),
        ("members drain b _", "--cancel", "--end"),
        ("app new counters _ projects", "--parent", "--within"),
        ("app purge ledger _", "--permanent", "--for-good"),
        ("app upgrade ledger next _", "--finalize", "--no-way-back"),
        ("app upgrade ledger next _", "--no-revert-on-trap", "--stay-on-trap"),
        ("watch ledger accounts _", "--disable-feed", "--off"),
        ("migrate start --from blue:1 --app a _ 1m", "--time-limit", "--within"),
        (
            "migrate start --from blue:1 --app a --table t --transform . _ .",
            "--reverse-transform",
            "--undo",
        ),
        ("migrate switch --from blue:1 _ ledger", "--exclude", "--leave"),
        ("doctor _ 5", "--interval", "--between"),
        ("serve _ 5", "--drain-delay", "--leave-seconds"),
        ("serve _ 5", "--scrub-interval", "--scan-seconds"),
    ];

    #[test]
    fn released_names_are_hidden_aliases() {
        for (line, current, released) in RENAMED {
            let parse = |name: &str| {
                let line = format!("seachange {}", line.replace('_', name));
                let parsed = Arguments::try_parse_from(line.split(' '));
                format!("{:?}", parsed.unwrap_or_else(|error| panic!("{line}: {error}")))
            };
            assert_eq!(parse(released), parse(current));

            let root = command();
            let path = line.split(' ');
            let parent = path.fold(&root, |parent, word| parent.find_subcommand(word).unwrap_or(parent));
            let help = parent.clone().render_long_help().to_string();
            let lists = |name| help.lines().any(|line| line.split_whitespace().next() == Some(name));
            assert!(lists(current) && !lists(released), "{released}: {help}");
        }
    }

    const PAGE_HEAD: &str = "# Commands and flags

This page lists every `seachange` command with its arguments and flags. It is generated from the same definitions as
`seachange COMMAND --help`. For exit codes, JSON output and file formats, see [Command line](cli.md).
";

    /// `docs/reference/commands.md` is generated from the clap definitions. Run with `UPDATE_EXPECT=1` to regenerate it.
    #[test]
    fn commands_page_matches_definitions() {
        let root = command();
        let subcommands = |names: &'static [&str]| names.iter().map(|name| root.find_subcommand(name).unwrap());
        let mut page = String::from(PAGE_HEAD);
        for (heading, names) in GROUPS {
            page += &format!("\n| {heading} | |\n|---|---|\n");
            for command in subcommands(names) {
                let (name, about) = (command.get_name(), command.get_about().unwrap().to_string());
                page += &format!("| [`{name}`](#seachange-{name}) | {} |\n", escape(&about));
            }
        }
        page += "\n## Global flags\n\nEvery command accepts these flags.\n";
        page += &table(root.get_arguments());
        page += "\n## Connection flags\n\nMost commands that connect to a cluster accept these flags.\n";
        page += &table(connection_flags().get_arguments());
        for (heading, names) in GROUPS {
            page += &format!("\n## {heading}\n");
            page.extend(subcommands(names).map(|command| section(command, "seachange")));
        }
        expect_test::expect_file!["../../../../docs/reference/commands.md"].assert_eq(&page);
    }

    fn connection_flags() -> Command {
        ClusterFlags::augment_args(Command::new("connection"))
    }

    /// Returns the sections of a command and of its subcommands.
    fn section(command: &Command, parent: &str) -> String {
        let name = format!("{parent} {}", command.get_name());
        let marks = "#".repeat(name.split(' ').count() + 1);
        let about = escape(&command.get_about().unwrap().to_string());
        let mut text = format!("\n{marks} `{name}`\n\n{about}.\n");
        let aliases = command.get_all_aliases();
        text.extend(aliases.map(|alias| format!("\nAlias: `{parent} {alias}`.\n")));
        if command.has_subcommands() {
            let visible = command.get_subcommands().filter(|inner| !inner.is_hide_set());
            text.extend(visible.map(|inner| section(inner, &name)));
            return text;
        }
        let connection = connection_flags();
        let connects = connection.get_arguments().all(|flag| defines(command, flag));
        let own = command.get_arguments();
        text += &match command.get_name() {
            "serve" => "\nFor its flags, see [Node settings](settings.md).\n".to_owned(),
            _ => table(own.filter(|flag| !(connects && defines(&connection, flag)))),
        };
        if connects {
            text += "\nAccepts the [connection flags](#connection-flags).\n";
        }
        text + &format!("\n```text\n{}\n```\n", command.get_after_help().unwrap())
    }

    fn defines(command: &Command, flag: &Arg) -> bool {
        let mut flags = command.get_arguments();
        flags.any(|other| other.get_id() == flag.get_id() && other.get_help() == flag.get_help())
    }

    fn table<'a>(arguments: impl Iterator<Item = &'a Arg>) -> String {
        let rows: String = arguments.filter(|argument| !argument.is_hide_set()).map(row).collect();
        if rows.is_empty() {
            return rows;
        }
        format!("\n| Argument | Description |\n|---|---|\n{rows}")
    }

    fn row(argument: &Arg) -> String {
        let takes_value = argument.get_action().takes_values();
        let value = argument.get_value_names().map_or("", |names| names[0].as_str());
        let name = match argument.get_long() {
            Some(long) if takes_value => format!("--{long} {value}"),
            Some(long) => format!("--{long}"),
            None => value.to_owned(),
        };
        let help = argument.get_help().unwrap_or_else(|| panic!("{name} has no help"));
        let mut text = escape(&help.to_string());
        if let Some((description, default)) = text.strip_suffix(']').and_then(|it| it.split_once(" [default: ")) {
            text = format!("{description}. Default: {default}");
        }
        text += if argument.is_required_set() { ". Required." } else { "." };
        let mut note = |label: &str, values: Vec<&str>| {
            if !values.concat().is_empty() {
                text += &format!(" {label}: `{}`.", values.join("`, `"));
            }
        };
        if takes_value {
            let choices = argument.get_possible_values();
            note("Values", choices.iter().map(|choice| choice.get_name()).collect());
            let defaults = argument.get_default_values().iter();
            note("Default", defaults.filter_map(|value| value.to_str()).collect());
        }
        let variable = argument.get_env().and_then(|name| name.to_str());
        note("Environment variable", variable.into_iter().collect());
        let aliases = argument.get_all_aliases().unwrap_or_default();
        text.extend(aliases.iter().map(|alias| format!(" Alias: `--{alias}`.")));
        format!("| `{}` | {text} |\n", name.replace('|', "\\|"))
    }

    /// Escapes help text for a Markdown table.
    fn escape(text: &str) -> String {
        text.trim_end_matches('.').replace('|', "\\|").replace('*', "\\*")
    }
}
