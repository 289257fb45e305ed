//! Reads the input file on a dedicated thread, because standard input can block indefinitely.

use std::fs::File;
use std::io::{Read, Seek, SeekFrom};
use std::os::fd::AsFd;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use environment::Environment;
use environment::channel::{mpsc, oneshot};

use super::selection::Selection;
use crate::cli::exit::CliError;
use crate::commands::data::payloads::{Description, Payload, Payloads, ReadOptions, Survey, Unreadable};

/// Maximum number of payloads in one batch. `BATCH_BYTES` limits their total size.
const BATCH: usize = 64;
const BATCH_BYTES: usize = 256 << 10;
/// Maximum number of batches queued for sending.
const BATCHES_WAITING: usize = 4;

/// A message from the reader thread.
pub(crate) enum Batch {
    Payloads(Vec<Payload>),
    Unreadable(Unreadable),
    /// The last message, if the whole file could be read.
    Warnings(Vec<String>),
}

/// A file that is being read.
pub(crate) struct Reading {
    batches: mpsc::Receiver<Batch>,
    /// The detected format of the file.
    pub(crate) description: Description,
    pub(crate) survey: Survey,
    /// Whether a payload's position counts JSON values instead of lines.
    pub(crate) counts_values: bool,
    /// Size of the file, if known. `bytes` counts the bytes read so far.
    pub(crate) bytes_total: Option<u64>,
    pub(crate) bytes: Arc<AtomicU64>,
}

impl Reading {
    /// Returns the next message. Must not be called after `Batch::Warnings` or `Batch::Unreadable`, one of which ends
    /// every file. If the channel closes without either, the thread has died, and lines may be missing.
    pub(crate) async fn next_batch(&mut self) -> Batch {
        let batch = self.batches.recv().await;
        batch.unwrap_or_else(|| Batch::Unreadable(reader_exited()))
    }
}

fn reader_exited() -> Unreadable {
    Unreadable::new("the reader thread exited unexpectedly", "")
}

/// A reader that counts the bytes read.
struct CountingReader<R>(R, Arc<AtomicU64>);

impl<R: Read> Read for CountingReader<R> {
    fn read(&mut self, out: &mut [u8]) -> std::io::Result<usize> {
        let count = self.0.read(out)?;
        self.1.fetch_add(count as u64, Ordering::Relaxed);
        Ok(count)
    }
}

/// Returns whether a file has a name such as `rows.csv` or `rows.tsv.gz`.
pub(crate) fn has_table_extension(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy().to_lowercase();
    let name = name.trim_end_matches(".gz").trim_end_matches(".zst");
    matches!(name.rsplit_once('.'), Some((_, "csv" | "tsv")))
}

/// Returns the display name of an input path.
pub(crate) fn display_name(path: &Path) -> String {
    if path == Path::new("-") {
        "standard input".to_owned()
    } else {
        path.display().to_string()
    }
}

/// Opens the file and returns it with its size. The file is `None` for a pipe on standard input. The size is `None` for pipes and
/// devices.
pub(crate) fn open(path: &Path) -> Result<(Option<File>, Option<u64>), CliError> {
    if path == Path::new("-") {
        let file = standard_input().ok();
        let redirected = file.and_then(|file| {
            file.metadata()
                .ok()
                .filter(|it| it.is_file())
                .map(|it| (file, it.len()))
        });
        return Ok(redirected.unzip());
    }
    let unreadable = |error| CliError::failed(format!("cannot read {}: {error}", path.display()), "");
    let file = File::open(path).map_err(unreadable)?;
    let metadata = file.metadata().map_err(unreadable)?;
    if metadata.is_dir() {
        return Err(unreadable(std::io::ErrorKind::IsADirectory.into()));
    }
    let bytes_total = metadata.is_file().then_some(metadata.len());
    Ok((Some(file), bytes_total))
}

/// Starts the thread that reads the selected lines.
pub(crate) async fn begin(
    file: Option<File>,
    bytes_total: Option<u64>,
    mut expected: ReadOptions,
    selection: Selection,
    environment: &Environment,
) -> Result<Reading, Unreadable> {
    let bytes = Arc::<AtomicU64>::default();
    let (opened, was_opened) = oneshot::channel();
    let (batches, receiver) = mpsc::channel(BATCHES_WAITING);
    let (counted, inner) = (bytes.clone(), environment.clone());
    environment.spawn_worker("payloads", async move {
        let batch_max = if bytes_total.is_some() { BATCH } else { 1 };
        let surveyed = survey(file, bytes_total.is_none(), &expected, inner);
        let payloads = surveyed.and_then(|(survey, source)| {
            expected.survey = survey;
            Payloads::open(Box::new(CountingReader(source, counted)), &expected)
        });
        match payloads {
            Ok(payloads) => {
                // The receiver is gone if the command has already ended.
                let _ = opened.send(Ok((
                    payloads.description().clone(),
                    payloads.counts_values(),
                    expected.survey,
                )));
                read(payloads, &selection, batch_max, &batches).await;
            }
            Err(unreadable) => {
                let _ = opened.send(Err(unreadable));
            }
        }
    });
    let (description, counts_values, survey) = was_opened.await.map_err(|_| reader_exited())??;
    Ok(Reading {
        batches: receiver,
        survey,
        description,
        counts_values,
        bytes_total,
        bytes,
    })
}

/// Makes the first pass over the file, and then rewinds it.
fn survey(
    file: Option<File>,
    is_pipe: bool,
    expected: &ReadOptions,
    environment: Environment,
) -> Result<(Survey, Box<dyn Read + Send>), Unreadable> {
    let mut file = file.map_or_else(standard_input, Ok)?;
    if is_pipe {
        return super::pipe::survey(file, expected, environment);
    }
    let start = file.stream_position()?;
    let survey = Payloads::open(Box::new(file.try_clone()?), expected)?.survey()?;
    file.seek(SeekFrom::Start(start))?;
    Ok((survey, Box::new(file)))
}

async fn read(mut payloads: Payloads, selection: &Selection, batch_max: usize, to: &mpsc::Sender<Batch>) {
    loop {
        let mut batch = Vec::new();
        let mut bytes = 0;
        let mut ended = None;
        while batch.len() < batch_max && bytes < BATCH_BYTES {
            match payloads.next_payload() {
                Ok(Some(payload)) if selection.contains(payload.position) => {
                    bytes += payload.bytes();
                    batch.push(payload);
                }
                Ok(Some(_)) => {}
                Ok(None) => {
                    ended = Some(Ok(()));
                    break;
                }
                Err(unreadable) => {
                    ended = Some(Err(unreadable));
                    break;
                }
            }
        }
        if !batch.is_empty() && to.send(Batch::Payloads(batch)).await.is_err() {
            return;
        }
        match ended {
            None => {}
            Some(Ok(())) => {
                let _ = to.send(Batch::Warnings(payloads.warnings())).await;
                return;
            }
            Some(Err(unreadable)) => {
                let _ = to.send(Batch::Unreadable(unreadable)).await;
                return;
            }
        }
    }
}

fn standard_input() -> std::io::Result<File> {
    std::io::stdin().as_fd().try_clone_to_owned().map(File::from)
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;
    use crate::commands::data::payloads::Format;

    #[test]
    fn dead_reader_is_not_end_of_file() {
        let (sender, batches) = mpsc::channel(BATCHES_WAITING);
        let mut reading = Reading {
            batches,
            description: Description::plain(Format::Ndjson),
            survey: Survey::default(),
            counts_values: false,
            bytes_total: None,
            bytes: Arc::default(),
        };
        drop(sender);
        let batch = reading.next_batch().now_or_never();
        assert!(matches!(batch, Some(Batch::Unreadable(_))));
    }
}
