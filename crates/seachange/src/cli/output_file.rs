//! The format and the compression that the name of an output file implies.

use std::io::{self, BufWriter, Write};
use std::path::Path;

use flate2::write::GzEncoder;
use ruzstd::encoding::{CompressionLevel, compress_to_vec};

use super::output;

/// The input of one zstd frame. The library's encoder cannot be fed incrementally, and readers concatenate frames.
const FRAME_BYTES: usize = 1 << 20;

/// The extensions of formats that a reader would expect instead of the one that is written.
const FORMATS: &str = "7z arrow avro br bson bz2 csv db duckdb feather gzip json jsonl lz4 ndjson ods orc parquet pq \
                       sql sqlite tar tgz toml tsv xls xlsx xml xz yaml yml zip zstd";

fn last_extension(path: &Path) -> String {
    path.extension().unwrap_or_default().to_string_lossy().to_lowercase()
}

/// Returns the lowercase extension, before any `.gz` or `.zst`.
pub fn extension(path: &Path) -> String {
    match last_extension(path).as_str() {
        "gz" | "zst" => last_extension(&path.with_extension("")),
        other => other.to_owned(),
    }
}

/// Warns if the name of a file promises something other than `format`, which is `csv` or `ndjson`.
pub fn warn_if_misleading(path: &Path, format: &str) {
    let named = extension(path);
    if FORMATS.split(' ').any(|it| it == named) && named.replace("jsonl", "ndjson") != format {
        output::progress(format!(
            "warning: the file is named .{named}, but contains {}. Name it .{format}, .{format}.gz or .{format}.zst",
            format.to_uppercase()
        ));
    }
}

/// A writer that compresses if its file is named `.gz` or `.zst`.
pub enum Compressor<W: Write> {
    None(W),
    Gzip(GzEncoder<W>),
    Zstd(BufWriter<Frames<W>>),
}

/// Writes each buffer as a zstd frame.
pub struct Frames<W>(W);

impl<W: Write> Compressor<W> {
    /// Selects the compression for `path`, whose file is `out`.
    pub fn new(path: &Path, out: W) -> Self {
        match last_extension(path).as_str() {
            "gz" => Compressor::Gzip(GzEncoder::new(out, flate2::Compression::default())),
            "zst" => Compressor::Zstd(BufWriter::with_capacity(FRAME_BYTES, Frames(out))),
            _ => Compressor::None(out),
        }
    }

    /// Writes the end of the file.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn finish(self) -> io::Result<()> {
        match self {
            Compressor::None(mut out) => out.flush(),
            Compressor::Gzip(out) => out.finish()?.flush(),
            // Even an empty file needs a frame.
            Compressor::Zstd(out) => out.into_inner()?.write(&[]).map(drop),
        }
    }

    fn writer(&mut self) -> &mut dyn Write {
        match self {
            Compressor::None(out) => out,
            Compressor::Gzip(out) => out,
            Compressor::Zstd(out) => out,
        }
    }
}

impl<W: Write> Write for Compressor<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.writer().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.writer().flush()
    }
}

impl<W: Write> Write for Frames<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0
            .write_all(&compress_to_vec(bytes, CompressionLevel::Fastest))
            .and(Ok(bytes.len()))
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}
