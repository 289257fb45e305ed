//! The text of `manifest.toml`, which is retained so that errors can name their line.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use client::wire::AppManifest;
use toml::de::{DeTable, DeValue};

use super::exit::CliError;

#[derive(Debug, Clone)]
pub struct ManifestFile {
    path: PathBuf,
    text: String,
}

impl ManifestFile {
    pub fn read(directory: &Path) -> Result<ManifestFile, CliError> {
        let path = directory.join("manifest.toml");
        let bytes = std::fs::read(&path).map_err(|error| {
            let remedy = match error.kind() {
                ErrorKind::NotFound | ErrorKind::NotADirectory => {
                    "Specify the directory that contains manifest.toml and the module."
                }
                _ => "",
            };
            CliError::failed(format!("cannot read {}: {error}", path.display()), remedy)
        })?;
        let text = std::str::from_utf8(&bytes).map_err(|error| {
            let line = line_at(&bytes, error.valid_up_to());
            let what = format!("cannot read {}: line {line} is not valid UTF-8", path.display());
            CliError::failed(
                what,
                "The file is in another encoding, such as UTF-16. Save it as UTF-8.",
            )
        })?;
        // Some editors write a byte order mark at the start of a UTF-8 file.
        let text = text.strip_prefix('\u{feff}').unwrap_or(text).to_owned();
        Ok(ManifestFile { path, text })
    }

    pub fn parse(&self) -> Result<AppManifest, CliError> {
        AppManifest::from_toml(&self.text).map_err(|error| {
            let remedy = "docs/reference/manifest.md describes the fields of a manifest.";
            CliError::failed(format!("{}: {error}", self.path.display()), remedy)
        })
    }

    /// Prefixes a message with the file's path, and with the line of the declaration at a JSON pointer. A missing
    /// top-level key is reported at line 1, as the TOML parser does.
    pub fn annotate(&self, pointer: &str, message: &str) -> String {
        let line = line_of(&self.text, pointer).unwrap_or(1);
        format!("{}, line {line}: {message}", self.path.display())
    }

    /// Applies [`ManifestFile::annotate`] to an error.
    pub fn locate(&self, pointer: &str, error: CliError) -> CliError {
        let what = self.annotate(pointer, &error.what);
        CliError { what, ..error }
    }
}

/// Returns the line of the value at `pointer`. If the file omits that value, returns the line of the enclosing table.
fn line_of(text: &str, pointer: &str) -> Option<usize> {
    let root = DeValue::Table(DeTable::parse(text).ok()?.into_inner());
    let mut value = &root;
    let mut offset = None;
    for segment in pointer.split('/').skip(1) {
        let key = segment.replace("~1", "/").replace("~0", "~");
        let element = key.parse::<usize>().ok().and_then(|position| value.get(position));
        let Some(child) = element.or(value.get(key)) else { break };
        offset = Some(child.span().start);
        value = child.get_ref();
    }
    Some(line_at(text.as_bytes(), offset?))
}

fn line_at(text: &[u8], offset: usize) -> usize {
    1 + text.iter().take(offset).filter(|byte| **byte == b'\n').count()
}
