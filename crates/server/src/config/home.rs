use std::path::{Path, PathBuf};

use clap::builder::{PathBufValueParser, TypedValueParser, ValueParser};

/// Expands a leading `~/` to the home directory.
///
/// The shell does not expand it in `--data=~/x`, in environment variables or in files. The path is left unchanged if it
/// exists under a directory literally named `~`, where an earlier release may have created it.
#[must_use]
pub fn expanded(path: PathBuf) -> PathBuf {
    expanded_in(path, std::env::var_os("HOME").map(PathBuf::from).as_deref())
}

/// Returns a clap value parser for paths that applies [`expanded`].
#[must_use]
pub fn path() -> ValueParser {
    PathBufValueParser::new().map(expanded).into()
}

fn expanded_in(path: PathBuf, home: Option<&Path>) -> PathBuf {
    match (path.strip_prefix("~"), home) {
        (Ok(inner), Some(home)) if !home.as_os_str().is_empty() && !path.exists() => home.join(inner),
        (Ok(_) | Err(_), _) => path,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_leading_tilde_is_expanded() {
        let home = Some(Path::new("/people/ada"));
        for (path, expected) in [
            ("~/data", "/people/ada/data"),
            ("./~/data", "./~/data"),
            ("~bob/data", "~bob/data"),
            ("/a/~/b", "/a/~/b"),
            ("data", "data"),
        ] {
            assert_eq!(expanded_in(path.into(), home), Path::new(expected), "{path}");
        }
        assert_eq!(expanded_in("~/data".into(), None), Path::new("~/data"));
    }
}
