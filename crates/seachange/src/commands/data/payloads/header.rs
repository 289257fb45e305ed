//! Finds the header of a CSV or TSV file, below a `sep=` line, titles, comments and empty rows.

use std::io::BufRead;

use super::number::DecimalMark;
use super::rows::{Dialect, ROW_BYTES_MAX, Rows, Syntax};
use super::{Format, ReadOptions, Skipped, Types, Unreadable, format};

/// Maximum number of rows that are searched for the header.
const ROWS_MAX: usize = 50;
/// Maximum number of empty rows at the start of a file.
const BLANK_ROWS_MAX: usize = 10_000;
/// Maximum number of bytes that are held in memory during the search.
const HEAD_BYTES_MAX: usize = 2 * ROW_BYTES_MAX;

/// The location of a table in its file.
pub(super) struct Layout {
    pub(super) dialect: Dialect,
    /// Byte offset of the header.
    pub(super) offset: usize,
    /// Line of the header, counted from 1.
    pub(super) line: u64,
    /// The lines on which the rows above the header start.
    pub(super) skipped: Vec<(u64, Skipped)>,
    /// Another line that could be the header, if the choice is uncertain.
    pub(super) alternative_line: Option<u64>,
    /// Whether a `sep=` line has declared the delimiter.
    pub(super) is_declared: bool,
}

/// A row near the start of the file, split by the delimiter that it would have as the header.
struct Row {
    offset: usize,
    line: u64,
    dialect: Dialect,
    /// The trimmed cells.
    cells: Vec<String>,
}

impl Row {
    /// Returns the number of cells up to the last one that is not empty.
    fn width(&self) -> usize {
        let last = self.cells.iter().rposition(|cell| !cell.is_empty());
        last.map_or(0, |last| last + 1)
    }

    fn starts_with(&self, characters: &[char]) -> bool {
        self.cells.first().is_some_and(|cell| cell.starts_with(characters))
    }

    /// Returns whether the row is neither empty nor a comment.
    fn has_content(&self) -> bool {
        self.width() > 0 && !self.starts_with(&['#'])
    }

    fn has_number(&self) -> bool {
        let is_number = |cell: &String| {
            DecimalMark::Point
                .parse(cell)
                .or(DecimalMark::Comma.parse(cell))
                .is_some()
        };
        self.cells.iter().any(is_number)
    }
}

/// The start of a file. It is read only as far as the search needs, because the file can be a slow pipe.
struct Head<'a> {
    text: &'a mut dyn BufRead,
    bytes: &'a mut Vec<u8>,
    options: &'a ReadOptions,
    /// The delimiter from the `sep=` line.
    delimiter: Option<u8>,
    rows: Vec<Row>,
    /// Byte offset and line of the next row.
    offset: usize,
    line: u64,
}

/// Returns the layout of a table, or `None` if the file has no recognizable header. If `is_table` is set, such a file's
/// first row that is not empty is the header.
///
/// `bytes` is the start of the file, and `text` is the rest. Whatever is read from `text` is appended to `bytes`.
pub(super) fn find(
    text: &mut dyn BufRead,
    bytes: &mut Vec<u8>,
    options: &ReadOptions,
    is_table: bool,
) -> Result<Option<Layout>, Unreadable> {
    let delimiter = declared_delimiter(bytes);
    let mut head = Head {
        text,
        bytes,
        options,
        delimiter,
        rows: Vec::new(),
        offset: 0,
        line: 1,
    };
    if let Some(line) = options.header_line {
        return head.at_line(line).map(Some);
    }
    let mut skipped = Vec::new();
    if delimiter.is_some() {
        head.advance(false)?;
        skipped.push((1, Skipped::AboveHeader));
    }
    let mut header = head.search_by_schema(&options.types)?;
    let mut alternative = None;
    let is_table = is_table || delimiter.is_some();
    if header.is_none()
        && let Some(candidate) = head.search_by_width()?
    {
        (header, alternative) = head.choose(candidate, is_table)?;
    }
    if header.is_none() && is_table {
        header = head.next_filled(0)?;
    }
    let Some(header) = header else {
        return Ok(None);
    };
    skipped.extend(head.rows[..header].iter().map(|row| match row.width() {
        0 => (row.line, Skipped::Empty),
        _ => (row.line, Skipped::AboveHeader),
    }));
    let row = &head.rows[header];
    Ok(Some(Layout {
        dialect: row.dialect,
        offset: row.offset,
        line: row.line,
        skipped,
        alternative_line: alternative.map(|at| head.rows[at].line),
        is_declared: delimiter.is_some(),
    }))
}

/// Returns the delimiter that a first line such as `sep=;` declares for Excel.
pub(super) fn declared_delimiter(file: &[u8]) -> Option<u8> {
    let line = file.split(|byte| matches!(byte, b'\r' | b'\n')).next()?;
    let (key, rest) = line.strip_prefix(b"\"").unwrap_or(line).split_at_checked(4)?;
    let (&delimiter, rest) = rest.split_first()?;
    let is_usable = delimiter == b'\t' || delimiter.is_ascii_punctuation() && delimiter != b'"';
    let is_alone = rest.iter().all(|byte| [delimiter, b'"', b' '].contains(byte));
    (key.eq_ignore_ascii_case(b"sep=") && is_usable && is_alone).then_some(delimiter)
}

impl Head<'_> {
    /// Returns the layout of a table whose header the user has located.
    fn at_line(mut self, line: u64) -> Result<Layout, Unreadable> {
        let mut skipped = Vec::new();
        while self.line < line && self.advance(false)? {
            skipped.push((self.line - 1, Skipped::AboveHeader));
        }
        let is_declared = self.delimiter.is_some();
        let Some(row) = self.row(0)?.filter(|row| row.width() > 0) else {
            let what = format!("line {line}, which was specified with --header-line, is empty or cannot be reached");
            return Err(Unreadable::new(what, "Specify the line that has the column names."));
        };
        Ok(Layout {
            dialect: row.dialect,
            offset: row.offset,
            line: row.line,
            skipped,
            alternative_line: None,
            is_declared,
        })
    }

    /// Returns the first row that names the schema's fields. A title can be the name of a field by chance, so one name
    /// is enough only if it is all that the schema needs.
    fn search_by_schema(&mut self, types: &Types) -> Result<Option<usize>, Unreadable> {
        if types.field_count() == 0 {
            return Ok(None);
        }
        let first = self.next_filled(0)?;
        for at in 0..ROWS_MAX {
            let Some(row) = self.row(at)? else { break };
            let names = types.field_names(&row.cells);
            let known = names.iter().filter(|name| types.has_field(name)).count();
            let is_plausible = first == Some(at) && row.width() > 1 || types.field_count() == 1 || types.has_required();
            if known > 1 || known == 1 && is_plausible && types.missing(&names).is_empty() {
                return Ok(Some(at));
            }
        }
        Ok(None)
    }

    /// Returns the first row that is not a title. Below a title, the header must have no numbers, and as many cells as
    /// the row after it.
    fn search_by_width(&mut self) -> Result<Option<usize>, Unreadable> {
        let mut next = self.next_filled(0)?;
        let first = next;
        while let Some(at) = next {
            next = self.next_filled(at + 1)?;
            if self.is_title(at, next)? {
                continue;
            }
            let row = &self.rows[at];
            let has_data = next.is_some_and(|next| self.rows[next].cells.len() == row.cells.len());
            let is_header = first == Some(at) || has_data && !row.has_number() && !row.starts_with(&['{', '[']);
            return Ok(is_header.then_some(at));
        }
        Ok(None)
    }

    /// Chooses between the first row and `candidate`, the first row that does not look like a title. Returns the
    /// header, and the other row if the choice is uncertain. The first row is preferred, because it skips no data.
    fn choose(&mut self, candidate: usize, is_table: bool) -> Result<(Option<usize>, Option<usize>), Unreadable> {
        let Some(first) = self.next_filled(0)?.filter(|first| *first < candidate) else {
            return Ok((Some(candidate), None));
        };
        let has_titles = self.has_titles_above(candidate)?;
        let column = self.single_column_above(candidate)?;
        if !is_table {
            return Ok((has_titles.then_some(candidate), column.filter(|_| has_titles)));
        }
        let (row, types) = (&self.rows[first], &self.options.types);
        let has_data = (first + 1..=candidate).any(|at| self.is_data(at, row));
        let is_like_header = row.width() > 1
            || row.dialect.delimiter != self.rows[candidate].dialect.delimiter
            || types.field_names(&row.cells).iter().any(|name| types.has_field(name));
        Ok(if has_titles && !(has_data && is_like_header) {
            (Some(candidate), has_data.then_some(first).or(column))
        } else {
            (Some(first), (row.width() == 1).then_some(candidate))
        })
    }

    /// Returns the title that could be the header of one column of unquoted text, such as `Lovelace,Ada`. No cell can rule
    /// that out, so only an empty row below the title does.
    fn single_column_above(&mut self, header: usize) -> Result<Option<usize>, Unreadable> {
        let data = self.next_filled(header + 1)?.unwrap_or(header + 1);
        let title = self.rows[..header].iter().rposition(Row::has_content);
        Ok(title.filter(|title| self.rows[*title].cells.len() == 1 && header - title <= data - header))
    }

    /// Returns whether there is good evidence that the rows above `header` are not data: a `sep=` line, an empty row
    /// below them, or that all are comments, except at most one row with one cell.
    fn has_titles_above(&mut self, header: usize) -> Result<bool, Unreadable> {
        let data = self.next_filled(header + 1)?.unwrap_or(header + 1);
        let titles: Vec<usize> = (0..header).filter(|at| self.rows[*at].has_content()).collect();
        let Some(&last) = titles.last() else {
            return Ok(true);
        };
        // Empty rows are no evidence if the table has them too, as it does with the line ending `\r\r\n`.
        let is_set_apart = header - last > data - header;
        // A title with trailing delimiters looks like a header whose other columns have no names. The next row is then
        // the header only if it differs from the data, which has a number.
        let is_distinct = !self.is_data(header, &self.rows[last]) || self.rows.get(data).is_some_and(Row::has_number);
        let is_single_title = titles.len() == 1 && self.rows[last].width() == 1 && is_distinct;
        Ok(self.delimiter.is_some() || is_set_apart || is_single_title)
    }

    /// Returns whether a row has as many cells as `header` when it is split with the delimiter of `header`.
    fn is_data(&self, at: usize, header: &Row) -> bool {
        let end = self.rows.get(at + 1).map_or(self.offset, |next| next.offset);
        let row = &self.rows[at];
        let split = Rows::new(&self.bytes[row.offset..end], header.dialect, 0).next_row();
        row.has_content() && matches!(split, Ok(Some((_, cells))) if cells.len() == header.cells.len())
    }

    /// Returns whether a row has only one cell, or is narrower than the table and set apart from it by `#` or by an
    /// empty row. `next` is the next row that is not empty.
    fn is_title(&mut self, at: usize, mut next: Option<usize>) -> Result<bool, Unreadable> {
        let width = self.rows[at].width();
        let is_set_apart = self.rows[at].starts_with(&['#']) || next.is_some_and(|next| next > at + 1);
        if width == 1 || !is_set_apart {
            return Ok(width == 1);
        }
        while let Some(comment) = next.filter(|next| self.rows[*next].starts_with(&['#'])) {
            next = self.next_filled(comment + 1)?;
        }
        Ok(next.is_some_and(|next| self.rows[next].width() > width && !self.rows[next].has_number()))
    }

    /// Returns the first row at or after `from` that is not empty.
    fn next_filled(&mut self, from: usize) -> Result<Option<usize>, Unreadable> {
        let end = if from == 0 { BLANK_ROWS_MAX } else { ROWS_MAX };
        for at in from..end {
            match self.row(at)? {
                Some(row) if row.width() > 0 => return Ok(Some(at)),
                Some(_) => {}
                None => break,
            }
        }
        Ok(None)
    }

    fn row(&mut self, at: usize) -> Result<Option<&Row>, Unreadable> {
        while self.rows.len() <= at {
            let (offset, line) = (self.offset, self.line);
            if !self.advance(true)? {
                break;
            }
            let text = &self.bytes[offset..self.offset];
            let format = self.options.format;
            let delimiter = self.delimiter.unwrap_or_else(|| match format {
                None if format::most_frequent(text) == Some(b'\t') => b'\t',
                format => format::delimiter(format.unwrap_or(Format::Csv), text),
            });
            let is_padded = is_padded(text, delimiter);
            let dialect = Dialect { delimiter, is_padded };
            // If this row belongs to the table, the error is reported when the table is read.
            let cells = match Rows::new(text, dialect, 0).next_row() {
                Ok(Some((_, cells))) => cells.iter().map(|cell| cell.trim().to_owned()).collect(),
                Ok(None) | Err(_) => vec![String::from_utf8_lossy(text).into_owned()],
            };
            self.rows.push(Row {
                offset,
                line,
                dialect,
                cells,
            });
        }
        Ok(self.rows.get(at))
    }

    /// Moves past the next row, or past the next line if `has_quotes` is not set. Returns `false` at the end.
    fn advance(&mut self, has_quotes: bool) -> Result<bool, Unreadable> {
        let (start, mut syntax) = (self.offset, Syntax::RowStart);
        while let Some(byte) = self.byte(self.offset)? {
            self.offset += 1;
            if byte == b'\r' && self.byte(self.offset)? == Some(b'\n') {
                self.offset += 1;
            }
            self.line += u64::from(matches!(byte, b'\r' | b'\n'));
            // The delimiter is not known yet.
            let starts_cell = matches!(byte, b',' | b';' | b'\t')
                || Some(byte) == self.delimiter
                || byte == b' ' && syntax == Syntax::CellStart;
            syntax = syntax.after(if byte == b'"' && !has_quotes { b' ' } else { byte }, starts_cell);
            if syntax == Syntax::RowStart {
                break;
            }
        }
        Ok(self.offset > start)
    }

    fn byte(&mut self, at: usize) -> Result<Option<u8>, Unreadable> {
        if at == self.bytes.len() && at < HEAD_BYTES_MAX {
            let chunk = self.text.fill_buf()?;
            self.bytes.extend_from_slice(chunk);
            self.text.consume(self.bytes.len() - at);
        }
        Ok(self.bytes.get(at).copied())
    }
}

/// Returns whether a header has a space between each delimiter and the next column name.
fn is_padded(header: &[u8], delimiter: u8) -> bool {
    let (mut is_quoted, mut has_space) = (false, false);
    for pair in header.windows(2) {
        is_quoted ^= pair[0] == b'"';
        if pair[0] == delimiter && !is_quoted && ![delimiter, b'\r', b'\n'].contains(&pair[1]) {
            if pair[1] != b' ' {
                return false;
            }
            has_space = true;
        }
    }
    has_space
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::tests::{read_as, warnings};
    use super::*;

    /// Asserts the detected format, and the lines that have payloads.
    #[track_caller]
    fn check(text: &str, options: &ReadOptions, format: &str, lines: &[u64]) {
        let (description, rows) = read_as(text.as_bytes(), options).unwrap();
        let sent = rows.iter().filter(|row| !row.contains(" ! "));
        let sent: Vec<u64> = sent
            .map(|row| row.split(' ').next().unwrap().parse().unwrap())
            .collect();
        assert_eq!((description.as_str(), &sent[..]), (format, lines), "{rows:?}");
    }

    fn below(line: u64) -> String {
        format!("CSV with the columns id, n (header on line {line})")
    }

    fn with_schema() -> ReadOptions {
        let schema =
            json!({"required": ["id", "n"], "properties": {"id": {"type": "string"}, "n": {"type": "integer"}}});
        ReadOptions {
            types: Types::of_schema(&schema),
            ..ReadOptions::default()
        }
    }

    #[test]
    fn sep_line_sets_the_delimiter() {
        for options in [ReadOptions::default(), with_schema()] {
            check("sep=,\r\nid,n\r\na,1\r\n", &options, &below(2), &[3]);
            check("\u{feff}\"SEP=;\"\nid;n\na,b,c;1\n", &options, &below(2), &[3]);
            check("sep=|\nReport\nid|n\na,b|1\n", &options, &below(3), &[4]);
        }
        check(
            "sep=,x\n1,2\n",
            &ReadOptions::default(),
            "CSV with the columns sep=, x",
            &[2],
        );
    }

    #[test]
    fn schema_locates_the_header() {
        for title in [
            "Report",
            "2024",
            "id",
            "Details,Values",
            "\"a, b\"",
            "# from: x, y, z",
            "5\" disks",
        ] {
            check(&format!("{title}\nid;n\na;1\n"), &with_schema(), &below(2), &[3]);
        }
        check("\"two\nlines\"\r\rID,N\ra,1", &with_schema(), &below(4), &[5]);
        check(
            "nonsense\n{\"id\":\"a\",\"n\":1}\n",
            &with_schema(),
            "lines of text",
            &[1, 2],
        );
        let error = read_as(b"Report,\nid,m\na,1\n", &with_schema()).unwrap_err();
        assert!(error.what.contains("line 2") && error.what.contains("\"n\""), "{error}");
    }

    #[test]
    fn titles_are_recognized_without_schema() {
        let options = ReadOptions::default();
        check("Report,\n,\nid,n\na,1\n", &options, &below(3), &[4]);
        check("\n\nid,n\na,1\n", &options, &below(3), &[4]);
        let wide = "CSV with the columns id, n, m (header on line 3)";
        check("Report, May\n\nid,n,m\na,1,2\n", &options, wide, &[4]);
        check("# a, b\n# c\nid,n,m\na,1,2\n", &options, wide, &[4]);
        let named = ReadOptions {
            is_table_likely: true,
            ..ReadOptions::default()
        };
        check("Report\nid,n\na,1\n", &named, &below(2), &[3]);
    }

    #[test]
    fn data_is_not_mistaken_for_a_title() {
        let options = ReadOptions::default();
        check("hello\nyes, no\nup, down\n", &options, "lines of text", &[1, 2, 3]);
        check("id,\na,1\nb,2\n", &options, "CSV with the columns id", &[2, 3]);
        check("#,id\n\nx,a\ny,b\n", &options, "CSV with the columns #, id", &[3, 4]);
        check(",id\n\nx,a\n\ny,b\n", &options, "CSV with the columns id", &[3, 5]);
    }

    #[test]
    fn delimiters_in_cells_do_not_move_the_header() {
        let (mut options, tags) = (ReadOptions::default(), "CSV with the columns id, tags");
        check("id,tags\n\na,x;y;z\nb,u;v;w\n", &options, tags, &[3, 4]);
        check("id,tags\r\r\na,x;y;z\r\r\nb,u;v;w\r\r\n", &options, tags, &[3, 5]);
        check(
            "#,n\na,x;y;z\nb,u;v;w\n",
            &options,
            "CSV with the columns #, n",
            &[2, 3],
        );
        check("id,\na;b;c,\nd;e;f,\n", &options, "CSV with the columns id", &[2, 3]);
        options.format = Some(Format::Csv);
        check("id\na;b\nc;d\n", &options, "CSV with the columns id", &[2, 3]);
    }

    #[test]
    fn sparse_rows_are_not_titles() {
        let (mut options, id) = (ReadOptions::default(), "CSV with the columns id");
        let text = "id,\na,\nb,\nc,x\nd,y\n";
        check(text, &options, id, &[2, 3, 4, 5]);
        check("id,\na,x\nb,y\n", &options, id, &[2, 3]);
        check(&text.replace('\n', "\r\r\n"), &options, id, &[3, 5, 7, 9]);
        check("Report,\nMay,\n,\nid,n\na,1\n", &options, &below(4), &[5]);
        options.types = Types::of_schema(&json!({"properties": {"id": {}, "n": {}}}));
        check("id,\nc,x\nd,y\n", &options, id, &[2, 3]);
    }

    #[test]
    fn uncertain_header_causes_a_warning() {
        let warns = |text| {
            warnings(text, &ReadOptions::default())
                .concat()
                .contains("--header-line")
        };
        check("Report,\nid,n\na,1\n", &ReadOptions::default(), &below(2), &[3]);
        assert!(warns("Report,\nid,n\na,1\n"));
        assert!(warns("Report,\nname,city\nada,london\n"));
        assert!(warns("Report,\nMay,\nid,n\na,1\n"));
        assert!(!warns("Report, May\n\nid,n,m\na,1,2\n"));
        assert!(!warns("id,tags\n\na,x;y;z\nb,u;v;w\n"));
    }

    #[test]
    fn header_line_overrides_the_search() {
        let options = |line| ReadOptions {
            header_line: Some(line),
            ..ReadOptions::default()
        };
        check("[\"x\nDetails,Values\nid,n\na,1\n", &options(3), &below(3), &[4]);
        assert!(read_as(b"id,n\na,1\n", &options(3)).is_err());
    }
}
