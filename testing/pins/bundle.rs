//! The files of records, and their creation from tapes.

use std::collections::BTreeSet;
use std::fs;
use std::io::Read;
use std::path::{Path, PathBuf};

use bytes::Bytes;

use super::player::{Hashes, Player};
use super::tape::{FirstRow, Step, hash};
use crate::log::codec::{Codec, Reader};
use crate::{LEVEL_MAX, record};

/// The maximum number of records from one test or simulator run. Property tests produce hundreds of tapes.
const RECORDS_PER_SOURCE_MAX: usize = 8;

/// The size at which a record ends, which bounds the time of a replay. It leaves space for the largest commands.
const RECORD_BYTES_MAX: usize = 50 << 20;

/// A tape, with the result of each step.
#[derive(Debug, Clone)]
pub(super) struct Record {
    pub(super) name: String,
    pub(super) first_rows: Vec<FirstRow>,
    pub(super) steps: Vec<(Step, Hashes)>,
}
record!(Record {
    name,
    first_rows,
    steps
});

impl Record {
    /// Replays the record, and calls `after_step` after each step. Returns the first difference.
    pub(super) fn replay(&self, mut after_step: impl FnMut(&Player)) -> Result<(), String> {
        let mut player = Player::new(&self.first_rows).map_err(|reason| format!("{}: {reason}", self.name))?;
        for (step, expected) in &self.steps {
            let difference = match player.play(step) {
                Ok(found) if found.output != expected.output => "the output differs".to_owned(),
                Ok(found) if found.state != expected.state => "the saved state or the events differ".to_owned(),
                Ok(_) => {
                    after_step(&player);
                    continue;
                }
                Err(reason) => reason,
            };
            let level = player.machine.catalog().cluster.level;
            return Err(format!(
                "{}, entry {} at level {level}: {difference}",
                self.name, step.index
            ));
        }
        Ok(())
    }

    /// Computes the results of a tape, and prints the reason if the record ends before the tape does.
    fn of(name: String, tape: &[u8]) -> Option<Record> {
        let mut reader = Reader::new(tape);
        let first_rows: Vec<FirstRow> = Codec::decode(&mut reader).ok()?;
        let mut player = Player::new(&first_rows).ok()?;
        let mut steps = Vec::new();
        while let Ok(step) = Step::decode(&mut reader) {
            let reason = match player.play(&step) {
                _ if reader.at() > RECORD_BYTES_MAX => "the tape is too large".to_owned(),
                // A simulated node can pretend to support a later level, whose behavior is not decided yet.
                _ if player.machine.catalog().cluster.level > LEVEL_MAX => "the level is not released".to_owned(),
                Ok(hashes) => {
                    steps.push((step, hashes));
                    continue;
                }
                Err(reason) => reason,
            };
            println!("{name} ends before entry {}: {reason}", step.index);
            break;
        }
        Some(Record {
            name,
            first_rows,
            steps,
        })
    }
}

/// Returns the records in a compressed file.
pub(super) fn decode(compressed: &[u8]) -> Vec<Record> {
    let mut bytes = Vec::new();
    let mut decoder = ruzstd::decoding::StreamingDecoder::new(compressed).expect("the file should be zstd");
    decoder.read_to_end(&mut bytes).expect("the file should decompress");
    Codec::from_bytes(&Bytes::from(bytes)).expect("the records should decode")
}

/// Converts the tapes below `directory` to records. The tapes of one source, such as the nodes of a simulated cluster,
/// overlap, so a tape is omitted if longer ones contain all of its entries.
pub(super) fn seal(directory: &Path, name: &str) -> Vec<Record> {
    let children = fs::read_dir(directory).expect("the directory of tapes should be readable");
    let children: BTreeSet<PathBuf> = children.map(|child| child.unwrap().path()).collect();
    let (sources, mut tapes): (Vec<_>, Vec<_>) = children.into_iter().partition(|path| path.is_dir());
    tapes.sort_by_cached_key(|path| std::cmp::Reverse(path.metadata().unwrap().len()));
    let mut covered = BTreeSet::new();
    let mut records = Vec::new();
    for path in tapes {
        if records.len() == RECORDS_PER_SOURCE_MAX {
            break;
        }
        let name = format!("{name} #{}", records.len() + 1);
        let Some(record) = Record::of(name, &fs::read(path).unwrap()) else {
            continue;
        };
        let before = covered.len();
        let steps = record.steps.iter();
        covered.extend(steps.map(|(step, hashes)| (hash(&step.input.to_bytes()), hashes.state)));
        if covered.len() > before {
            records.push(record);
        }
    }
    for source in sources {
        let name = format!("{name} {}", source.file_name().unwrap().display());
        records.extend(seal(&source, name.trim_start()));
    }
    records
}
