//! The bounds of index scans, and the positions of rows within an index.
//!
//! An index is scanned like a table named `TABLE/INDEX`. A bound is either a JSON object, such as
//! `{"equals":["Ada"],"prefix":"Lo"}`, or a row position from an earlier scan. The keys that a scan returns are such
//! positions.

use std::borrow::Cow;
use std::ops::Range;

use bytes::Bytes;

use super::values;
use crate::tables::model::json::{self, Items};

/// The key prefix of the index entries that are ordered by value. The key consists of this prefix, the values and the
/// row's key. The document holds the length of the values.
pub(super) const BY_VALUES: u8 = 1;

/// The members of a bounds object, in the order in which they are destructured.
const MEMBERS: [&str; 4] = ["equals", "prefix", "start", "end"];

/// Returns the scan position and the row key for an index entry, given the entry's key and document. A position
/// consists of the length of the values, the values and the row key.
pub(crate) fn position_of(by_values: &[u8], length: &[u8]) -> (Bytes, Bytes) {
    let position = Bytes::from([length, by_values.get(1..).unwrap_or_default()].concat());
    let key = position.slice_ref(row_key(&position));
    (position, key)
}

/// Returns the key of the row at a scan position.
#[must_use]
pub fn row_key(position: &[u8]) -> &[u8] {
    parts(position).map_or(&[], |(_, key)| key)
}

pub(super) fn parts(position: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = position.split_first_chunk()?;
    rest.split_at_checked(usize::from(u16::from_be_bytes(*length)))
}

/// Returns whether the scan position `at` is within `bounds`, or `None` if either is malformed.
#[must_use]
pub fn covers(bounds: &[u8], at: &[u8]) -> Option<bool> {
    let wanted = parse_bounds(bounds, usize::MAX)?;
    let (values, key) = parts(at)?;
    Some(wanted.contains(&by_values(values, key)))
}

pub(super) fn by_values(values: &[u8], key: &[u8]) -> Vec<u8> {
    [&[BY_VALUES], values, key].concat()
}

/// Returns the key range from the start of the bound `start` to the end of the bound `end`, for an index with `fields`
/// fields. Returns `None` if a bound is malformed.
pub(crate) fn range(start: &[u8], end: Option<&[u8]>, fields: usize) -> Option<Range<Vec<u8>>> {
    let side = |bound: &[u8]| match bound {
        [] => Some(vec![BY_VALUES]..vec![BY_VALUES + 1]),
        [b'{', ..] => parse_bounds(bound, fields),
        position => {
            let (values, key) = parts(position)?;
            let key = by_values(values, key);
            Some(key.clone()..key)
        }
    };
    Some(side(start)?.start..side(end.unwrap_or_default())?.end)
}

pub(super) fn parse_bounds(object: &[u8], fields: usize) -> Option<Range<Vec<u8>>> {
    let mut provided = [None; 4];
    let mut members = Items::of(object);
    for member in &mut members {
        let position = MEMBERS.iter().position(|name| member.is_named(name))?;
        provided[position] = Some(member.value);
    }
    let is_whole = members.reached_end() && json::length(object) == object.trim_ascii_end().len();
    let [equals, prefix, start, end] = provided;
    let (count, base) = leading(equals)?;
    let continues = usize::from(prefix.or(start).or(end).is_some());
    if !is_whole || count.saturating_add(continues) > fields {
        return None;
    }
    let with = |value: &[u8]| {
        let mut key = base.clone();
        values::put(Some(value), &mut key);
        key
    };
    let of_kind = |kind: u8| [&base[..], &[kind]].concat();
    let mut range = prefix_range(base.clone());
    let mut narrow = |other: Range<Vec<u8>>| {
        range.start = std::mem::take(&mut range.start).max(other.start);
        range.end = std::mem::take(&mut range.end).min(other.end);
    };
    if let Some(prefix) = prefix {
        let mut key = base.clone();
        values::put_prefix(&beginning(prefix)?, &mut key);
        narrow(prefix_range(key));
    }
    if let Some(start) = start {
        narrow(with(start)..of_kind(values::type_range(start).end));
    }
    if let Some(end) = end {
        narrow(of_kind(values::type_range(end).start)..with(end));
    }
    Some(range)
}

/// Returns the number of leading fields that `equals` fixes, and the key prefix for their values. `equals` is one value
/// or an array of values.
fn leading(equals: Option<&[u8]>) -> Option<(usize, Vec<u8>)> {
    let mut key = vec![BY_VALUES];
    let Some(equals) = equals else {
        return Some((0, key));
    };
    if equals.first() != Some(&b'[') {
        values::put(Some(equals), &mut key);
        return Some((1, key));
    }
    let mut items = Items::of(equals);
    let mut count = 0;
    for item in &mut items {
        values::put(Some(item.value), &mut key);
        count += 1;
    }
    items.reached_end().then_some((count, key))
}

fn beginning(value: &[u8]) -> Option<Cow<'_, [u8]>> {
    json::text(&value[..json::length(value)])
}

/// Returns the range of all keys that have the prefix `start`.
pub(crate) fn prefix_range(start: Vec<u8>) -> Range<Vec<u8>> {
    let mut end = start.clone();
    // The first byte is never 0xff, so this loop leaves at least one byte.
    while end.last() == Some(&u8::MAX) {
        end.pop();
    }
    if let Some(last) = end.last_mut() {
        *last += 1;
    }
    start..end
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The values of the two indexed fields of each test row, in index order.
    const ROWS: [(&str, &str); 8] = [
        ("null", "1"),
        ("3", "\"x\""),
        ("20", "\"x\""),
        ("\"Ada\"", "-1"),
        ("\"Ada\"", "1"),
        ("\"Ada\"", "\"Lovelace\""),
        ("\"Adam\"", "2"),
        ("\"Zoe\"", "null"),
    ];

    fn positions() -> Vec<Vec<u8>> {
        let of_row = |(key, (first, second)): (u8, &(&str, &str))| {
            let mut values = Vec::new();
            values::put(Some(first.as_bytes()), &mut values);
            values::put(Some(second.as_bytes()), &mut values);
            let length = u16::try_from(values.len()).unwrap().to_be_bytes();
            position_of(&by_values(&values, &[key]), &length).0.to_vec()
        };
        (0..).zip(&ROWS).map(of_row).collect()
    }

    fn found(start: &[u8], end: Option<&[u8]>) -> Option<Vec<usize>> {
        let range = range(start, end, 2)?;
        let at = |position: &[u8]| parts(position).map(|(values, key)| by_values(values, key));
        let places = positions();
        let inside = places
            .iter()
            .enumerate()
            .filter(|(_, position)| range.contains(&at(position).unwrap()));
        Some(inside.map(|(row, _)| row).collect())
    }

    #[test]
    fn scan_returns_rows_within_bounds() {
        for (wanted, rows) in [
            ("{}", Some(&[0, 1, 2, 3, 4, 5, 6, 7][..])),
            (r#"{"equals":"Ada"}"#, Some(&[3, 4, 5])),
            (r#"{"equals":["Ada"]}"#, Some(&[3, 4, 5])),
            (r#"{"equals":["Ada",1]}"#, Some(&[4])),
            (r#"{ "equals" : [ "Ada" ] , "prefix" : "Lo" } "#, Some(&[5])),
            (r#"{"prefix":"Ada"}"#, Some(&[3, 4, 5, 6])),
            (r#"{"prefix":""}"#, Some(&[3, 4, 5, 6, 7])),
            (r#"{"start":4}"#, Some(&[2])),
            (r#"{"end":20}"#, Some(&[1])),
            (r#"{"start":"Adam","end":"Zoe"}"#, Some(&[6])),
            (r#"{"start":"B","prefix":"Ada"}"#, Some(&[])),
            (r#"{"equals":["Ada"],"end":1}"#, Some(&[3])),
            (r#"{"equals":null}"#, Some(&[0])),
            (r#"{"equals":["Ada",1,2]}"#, None),
            (r#"{"equals":["Ada",1],"start":2}"#, None),
            (r#"{"prefix":3}"#, None),
            (r#"{"equal":"Ada"}"#, None),
            (r#"{"equals":["Ada"}"#, None),
            (r#"{"equals":"Ada""#, None),
            (r#"{"equals":"Ada"}}"#, None),
        ] {
            let wanted = wanted.as_bytes();
            assert_eq!(
                found(wanted, Some(wanted)).as_deref(),
                rows,
                "{}",
                String::from_utf8_lossy(wanted)
            );
        }
        assert_eq!(found(b"", None).map(|rows| rows.len()), Some(ROWS.len()));
    }

    #[test]
    fn scan_resumes_from_returned_position() {
        let places = positions();
        let wanted = br#"{"equals":"Ada"}"#;
        assert_eq!(row_key(&places[4]), [4]);
        let next = [&places[4][..], &[0]].concat();
        assert_eq!(found(&next, Some(wanted)), Some(vec![5]));
        assert_eq!(found(wanted, Some(&places[4])), Some(vec![3]));
        assert_eq!(covers(wanted, &places[4]), Some(true));
        assert_eq!(covers(wanted, &places[6]), Some(false));
        assert_eq!(covers(b"{", &places[6]), None);
        assert_eq!(covers(wanted, b"\xff\xffx"), None);
        assert_eq!((found(b"\0", None), row_key(b"x")), (None, &b""[..]));
    }
}
