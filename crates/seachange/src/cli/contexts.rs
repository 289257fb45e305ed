//! Contexts: named clusters with their credentials. Client commands use the current context unless it is overridden.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io::Write;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::credentials::Credentials;
use super::durable_file;
use super::exit::CliError;

/// The flag that selects a context for one command.
const FLAG: &str = "--context";
/// The environment variable equivalent to `--context`.
const VARIABLE: &str = "SEACHANGE_CONTEXT";
/// The environment variable that sets a cluster's addresses, without credentials.
pub const AT: &str = "SEACHANGE_AT";

/// A cluster's addresses and the credentials to use for it.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Context {
    /// HTTP addresses of its nodes.
    pub at: Vec<String>,
    /// Equivalent to `--ca`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca: Option<PathBuf>,
    /// Equivalent to `--certificate`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub certificate: Option<PathBuf>,
    /// Equivalent to `--certificate-key`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub certificate_key: Option<PathBuf>,
    /// Equivalent to `--token-file`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token_file: Option<PathBuf>,
}

/// The contents of the contexts file.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Contexts {
    /// Name of the default context.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub current: Option<String>,
    /// The contexts, by name.
    pub contexts: BTreeMap<String, Context>,
}

impl Contexts {
    /// Loads the contexts file. Returns an empty set if the file does not exist.
    ///
    /// # Errors
    /// The file cannot be read or parsed.
    pub fn load() -> Result<Contexts, CliError> {
        path().map_or_else(|| Ok(Contexts::default()), |path| Contexts::load_from(&path))
    }

    fn load_from(path: &Path) -> Result<Contexts, CliError> {
        let unreadable = |reason: String| {
            let what = format!("cannot read the contexts in {}: {reason}", path.display());
            CliError::usage(what, "Fix the file, or delete it and add the contexts again.")
        };
        let text = match std::fs::read_to_string(path) {
            Ok(text) => text,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(Contexts::default()),
            Err(error) => return Err(unreadable(error.to_string())),
        };
        let text = text.strip_prefix('\u{feff}').unwrap_or(&text);
        toml::from_str(text).map_err(|error| unreadable(error.to_string().trim_end().to_owned()))
    }

    /// Writes the contexts file atomically.
    ///
    /// # Errors
    /// The write failed, or there is no home directory.
    pub fn save(&self) -> anyhow::Result<()> {
        let path = path().ok_or_else(|| {
            let what = "there is no home directory in which to store contexts";
            CliError::usage(what, "Set HOME or XDG_CONFIG_HOME.")
        })?;
        self.save_to(&path)
    }

    fn save_to(&self, path: &Path) -> anyhow::Result<()> {
        let home = path.parent().unwrap_or(Path::new("."));
        std::fs::create_dir_all(home)?;
        let mut file = tempfile::NamedTempFile::new_in(home)?;
        file.write_all(toml::to_string(self)?.as_bytes())?;
        // The contents must be durable before the rename replaces the previous file.
        file.as_file().sync_all()?;
        Ok(durable_file::sync(&file.persist(path)?, path)?)
    }

    /// Returns the context with the given name.
    ///
    /// # Errors
    /// There is no such context.
    pub fn named(&self, name: &str) -> Result<&Context, CliError> {
        self.contexts.get(name).ok_or_else(|| {
            let what = format!("there is no context {name:?}");
            CliError::usage(what, "`seachange context list` shows the existing contexts.")
        })
    }
}

impl Context {
    /// Fills in the credentials that the command line does not give. Environment variables are then ignored, because
    /// they may be meant for another cluster.
    pub fn fill(&self, credentials: &mut Credentials) {
        let fill = |value: &mut Option<PathBuf>, own: &Option<PathBuf>| {
            if value.is_none() {
                value.clone_from(own);
            }
        };
        if credentials.certificate.is_none() {
            fill(&mut credentials.private_key, &self.certificate_key);
        }
        fill(&mut credentials.authorities, &self.ca);
        fill(&mut credentials.certificate, &self.certificate);
        if !credentials.without_variable {
            fill(&mut credentials.token_file, &self.token_file);
        }
        credentials.without_variable = true;
    }
}

/// Returns the context that applies to a command line. `words` starts with the program name.
///
/// No context applies if the addresses are given explicitly, so that one cluster's token is never sent to another.
///
/// # Errors
/// The context does not exist, both `--at` and `--context` are given, or the contexts file cannot be read.
pub fn chosen(words: &[OsString]) -> Result<Option<Context>, CliError> {
    let set = |variable: &str| std::env::var(variable).ok().filter(|value| !value.is_empty());
    let flag = value_of(words, FLAG);
    if value_of(words, "--at").is_some() {
        return match flag {
            Some(_) => Err(CliError::usage(
                "--at and --context cannot be used together",
                "Specify only one of them.",
            )),
            None => Ok(None),
        };
    }
    let named = flag.or_else(|| set(VARIABLE));
    if named.is_none() && set(AT).is_some() {
        return Ok(None);
    }
    let all = Contexts::load()?;
    let name = named.as_ref().or(all.current.as_ref());
    name.map(|name| all.named(name).cloned()).transpose()
}

/// Returns the value of `flag` in the raw arguments, if it is present.
#[must_use]
pub fn value_of(words: &[OsString], flag: &str) -> Option<String> {
    let words = words.iter().map(|word| word.to_string_lossy());
    let mut words = words.take_while(|word| word != "--");
    while let Some(word) = words.next() {
        match word.strip_prefix(flag) {
            Some("") => return Some(words.next().unwrap_or_default().into_owned()),
            Some(value) if value.starts_with('=') => return Some(value[1..].to_owned()),
            _ => {}
        }
    }
    None
}

fn path() -> Option<PathBuf> {
    let set = |variable: &str| {
        std::env::var_os(variable)
            .filter(|value| !value.is_empty())
            .map(PathBuf::from)
    };
    let home = set("XDG_CONFIG_HOME").or_else(|| set("HOME").map(|home| home.join(".config")))?;
    Some(home.join("seachange/contexts.toml"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn contexts_round_trip_and_report_parse_errors() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("seachange/contexts.toml");
        assert_eq!(Contexts::load_from(&path).unwrap(), Contexts::default());
        let blue = Context {
            at: vec!["10.0.0.1:7070".into(), "[::1]:7070".into()],
            ca: Some("/keys/ca \"1\".crt".into()),
            token_file: Some("/keys/token".into()),
            ..Context::default()
        };
        let contexts = Contexts {
            current: Some("blue".into()),
            contexts: [("blue".to_owned(), blue)].into(),
        };
        contexts.save_to(&path).unwrap();
        assert_eq!(Contexts::load_from(&path).unwrap(), contexts);
        let text = std::fs::read_to_string(&path).unwrap();
        std::fs::write(&path, format!("\u{feff}{}", text.replace('\n', "\r\n"))).unwrap();
        assert_eq!(Contexts::load_from(&path).unwrap(), contexts);
        std::fs::write(&path, "current = blue").unwrap();
        assert!(
            Contexts::load_from(&path)
                .unwrap_err()
                .to_string()
                .contains("contexts.toml")
        );
    }

    #[test]
    fn flag_value_is_found_in_arguments() {
        let value = |line: &str, flag| value_of(&line.split(' ').map(OsString::from).collect::<Vec<_>>(), flag);
        assert_eq!(value("seachange status --context blue", FLAG).as_deref(), Some("blue"));
        assert_eq!(value("seachange status --context=blue", FLAG).as_deref(), Some("blue"));
        assert_eq!(value("seachange status --contexts blue", FLAG), None);
        assert_eq!(value("seachange send a b -- --at x", "--at"), None);
    }

    #[test]
    fn command_line_overrides_context() {
        let context = Context {
            ca: Some("own.crt".into()),
            certificate: Some("own-ada.crt".into()),
            certificate_key: Some("own-ada.key".into()),
            token_file: Some("own.token".into()),
            ..Context::default()
        };
        let mut credentials = Credentials {
            certificate: Some("bob.crt".into()),
            // A certificate on the command line always sets this.
            without_variable: true,
            ..Credentials::default()
        };
        context.fill(&mut credentials);
        assert_eq!(credentials.authorities, Some("own.crt".into()));
        assert_eq!(credentials.certificate, Some("bob.crt".into()));
        assert_eq!(
            credentials.private_key, None,
            "the context's key belongs to a different certificate"
        );
        assert_eq!(
            credentials.token_file, None,
            "a token would take precedence over the certificate"
        );
    }
}
