//! The variables that hold credentials, from a file or from the environment.

use std::collections::BTreeMap;
use std::path::Path;

use crate::Error;
use crate::reload::read_text;

/// The variable that holds the JSON key of a Google service account.
pub(super) const GOOGLE_KEY: &str = "GOOGLE_SERVICE_ACCOUNT_KEY";

/// Values by upper-case name. The type does not implement `Debug`, because the values are secret.
pub(super) struct Variables {
    values: BTreeMap<String, String>,
    /// The file's name or "the environment", for messages.
    pub origin: String,
}

impl Variables {
    pub fn from_environment() -> Variables {
        let text = |(name, value): (std::ffi::OsString, std::ffi::OsString)| {
            Some((name.into_string().ok()?, value.into_string().ok()?))
        };
        Variables {
            values: std::env::vars_os().filter_map(text).collect(),
            origin: "the environment".to_owned(),
        }
    }

    pub fn from_file(path: &Path, profile: Option<&str>) -> Result<Variables, Error> {
        Variables::parse(path, &read_text(path)?, profile)
    }

    pub fn parse(path: &Path, text: &str, profile: Option<&str>) -> Result<Variables, Error> {
        let values = if text.trim_start().starts_with('{') {
            BTreeMap::from([(GOOGLE_KEY.to_owned(), text.to_owned())])
        } else {
            assignments(text, profile).map_err(|problem| Error::InvalidCredentialsFile {
                path: path.to_owned(),
                problem,
            })?
        };
        Ok(Variables {
            values,
            origin: path.display().to_string(),
        })
    }

    /// Returns the first of `names` that is set and not empty.
    pub fn get(&self, names: &[&str]) -> Option<&str> {
        let values = names.iter().filter_map(|name| self.values.get(*name));
        values.map(|value| value.trim()).find(|value| !value.is_empty())
    }
}

/// Returns the assignments before the first section, and those of the selected profile.
fn assignments(text: &str, profile: Option<&str>) -> Result<BTreeMap<String, String>, String> {
    let mut sections: BTreeMap<&str, BTreeMap<String, String>> = BTreeMap::new();
    let mut section = "";
    for (number, line) in (1..).zip(text.lines().map(str::trim)) {
        if line.is_empty() || line.starts_with(['#', ';']) {
            continue;
        }
        if let Some((name, _)) = line.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
            section = name.strip_prefix("profile ").unwrap_or(name).trim();
            continue;
        }
        let (name, value) = assignment(line).ok_or_else(|| format!("line {number} must have the form NAME=VALUE"))?;
        sections.entry(section).or_default().insert(name, value.to_owned());
    }
    let mut values = sections.remove("").unwrap_or_default();
    let selected = match profile {
        Some(name) => sections.remove(name).ok_or(format!("it has no profile [{name}]"))?,
        None if sections.len() <= 1 => sections.into_values().next().unwrap_or_default(),
        None => sections
            .remove("default")
            .ok_or("it has several profiles, and none is [default]. Add ?profile=NAME to the URL")?,
    };
    values.extend(selected);
    Ok(values)
}

fn assignment(line: &str) -> Option<(String, &str)> {
    let (name, value) = line.strip_prefix("export ").unwrap_or(line).split_once('=')?;
    let value = value.trim();
    let value = match value.chars().next() {
        Some(quote @ ('"' | '\'')) => {
            let (quoted, rest) = value[1..].split_once(quote)?;
            (rest.is_empty() || rest.trim_start().starts_with('#')).then_some(quoted)?
        }
        _ => value.split(" #").next()?,
    };
    let name = match name.trim() {
        "region" => "AWS_REGION".to_owned(),
        "endpoint_url" => "AWS_ENDPOINT_URL".to_owned(),
        name => name.to_ascii_uppercase(),
    };
    Some((name, value))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key_id(text: &str, profile: Option<&str>) -> Result<String, Error> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), text).unwrap();
        let variables = Variables::from_file(file.path(), profile)?;
        Ok(variables.get(&["AWS_ACCESS_KEY_ID"]).unwrap().to_owned())
    }

    #[test]
    fn usual_file_styles_are_accepted() {
        for text in [
            "AWS_ACCESS_KEY_ID=a/b=",
            "\u{feff}AWS_ACCESS_KEY_ID=a/b=\r\nOTHER=1\r\n",
            "# comment\n\nexport AWS_ACCESS_KEY_ID=\"a/b=\" # comment\n",
            "AWS_ACCESS_KEY_ID='a/b='",
            "AWS_ACCESS_KEY_ID=a/b=  # comment",
            "; comment\n[backup]\naws_access_key_id = a/b=\n",
            "[default]\naws_access_key_id = a/b=\n[other]\naws_access_key_id = c\n",
        ] {
            assert_eq!(key_id(text, None).unwrap(), "a/b=", "{text}");
        }
    }

    #[test]
    fn ambiguous_profile_must_be_named() {
        let text = "[profile a]\naws_access_key_id = 1\n[b]\naws_access_key_id = 2\n";
        assert_eq!(key_id(text, Some("a")).unwrap(), "1");
        for profile in [None, Some("c")] {
            let result = key_id(text, profile);
            assert!(matches!(result, Err(Error::InvalidCredentialsFile { .. })));
        }
    }

    #[test]
    fn malformed_line_is_not_echoed() {
        for text in ["A=1\nhunter2", "A=1\nB=\"hunter2", "A=1\nB='hunter2'x"] {
            let message = key_id(text, None).unwrap_err().to_string();
            assert!(message.contains("line 2") && !message.contains("hunter2"), "{message}");
        }
    }
}
