//! Changes of a project's files. A command plans all of them first, so that a rejected command changes nothing.

use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use crate::cli::exit::CliError;

#[derive(Debug)]
enum Edit {
    Create(PathBuf, String),
    Update(PathBuf, String),
    Move(PathBuf, PathBuf),
}

/// The planned changes, and the author's next steps.
#[derive(Debug, Default)]
pub(super) struct Edits {
    edits: Vec<Edit>,
    notes: Vec<String>,
}

impl Edits {
    /// Plans a file that must not exist yet.
    pub(super) fn create(&mut self, path: PathBuf, text: String) {
        self.edits.push(Edit::Create(path, text));
    }

    /// Plans to replace the text that [`read`] returned for a file.
    pub(super) fn update(&mut self, path: PathBuf, text: String) {
        self.edits.push(Edit::Update(path, text));
    }

    /// Plans to move a file to a path that must not exist yet.
    pub(super) fn move_to(&mut self, from: PathBuf, to: PathBuf) {
        self.edits.push(Edit::Move(from, to));
    }

    pub(super) fn note(&mut self, note: impl Into<String>) {
        self.notes.push(note.into());
    }

    /// Changes the files in order, and returns the lines to print.
    pub(super) fn apply(self) -> anyhow::Result<Vec<String>> {
        for edit in &self.edits {
            let (Edit::Create(path, _) | Edit::Move(_, path)) = edit else {
                continue;
            };
            if path.symlink_metadata().is_ok() {
                let what = format!("{} already exists", path.display());
                return Err(CliError::failed(what, "Move it elsewhere, and run the command again.").into());
            }
        }
        let mut lines = Vec::new();
        for edit in &self.edits {
            let (path, result, line) = match edit {
                Edit::Create(path, text) => (path, create(path, text), format!("created {}", shown(path))),
                Edit::Update(path, text) => (path, update(path, text), format!("updated {}", shown(path))),
                Edit::Move(from, to) => (
                    to,
                    create_parent(to).and_then(|()| fs::rename(from, to)),
                    format!("moved {} to {}", shown(from), shown(to)),
                ),
            };
            if let Err(error) = result {
                let remedy = if lines.is_empty() {
                    String::new()
                } else {
                    format!("Before you try again, undo these changes: {}.", lines.join("; "))
                };
                return Err(CliError::failed(format!("cannot write {}: {error}", shown(path)), remedy).into());
            }
            lines.push(line);
        }
        lines.extend(self.notes);
        Ok(lines)
    }
}

/// Returns a path for messages, without a leading `./`.
pub(super) fn shown(path: &Path) -> String {
    path.strip_prefix(".").unwrap_or(path).display().to_string()
}

/// Returns a file's text with Unix line endings and without a byte order mark, or `None` if it does not exist.
pub(super) fn read(path: &Path) -> Result<Option<String>, CliError> {
    match fs::read_to_string(path) {
        Ok(text) => Ok(Some(text.trim_start_matches('\u{feff}').replace("\r\n", "\n"))),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(CliError::failed(format!("cannot read {}: {error}", shown(path)), "")),
    }
}

fn create_parent(path: &Path) -> io::Result<()> {
    path.parent().map_or(Ok(()), fs::create_dir_all)
}

fn create(path: &Path, text: &str) -> io::Result<()> {
    create_parent(path)?;
    fs::File::create_new(path)?.write_all(text.as_bytes())
}

/// Replaces a file by a rename, so that a full disk cannot truncate it. Keeps its line endings and its permissions.
fn update(path: &Path, text: &str) -> io::Result<()> {
    let path = path.canonicalize()?;
    let has_crlf = fs::read_to_string(&path)?.contains("\r\n");
    let temporary = path.with_extension(format!("seachange-{}", std::process::id()));
    let written = fs::write(&temporary, text.replace('\n', if has_crlf { "\r\n" } else { "\n" }))
        .and_then(|()| fs::set_permissions(&temporary, fs::metadata(&path)?.permissions()))
        .and_then(|()| fs::rename(&temporary, &path));
    written.inspect_err(|_| drop(fs::remove_file(&temporary)))
}
