//! Differences between documents. Objects are compared by member. Arrays, and documents that are not JSON, are single
//! values. `None` is an absent field or row.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_64_with_seed;

pub(crate) use super::equality::is_equal;
use super::equality::{DEPTH_MAX, Members, members, name};
use crate::tables::model::json::{self, Items};
use crate::{limits, record};

// These values determine replicated state. Changing one requires a new level.

/// The number of differences above which an object is treated as a single value.
const ITEMS_MAX: usize = 16_384;
/// The length of a pointer above which the enclosing object is treated as a single value.
const POINTER_BYTES_MAX: usize = 1024;
/// The total length of pointers above which an object is treated as a single value. Each pointer repeats its prefix.
const ALL_POINTERS_BYTES_MAX: usize = 512 << 10;
/// The number of items above which a fingerprint would cost more than it saves.
const FINGERPRINT_ITEMS_MAX: usize = 16;

/// The true value at a JSON pointer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Item {
    pub(crate) pointer: String,
    pub(crate) value: Option<Bytes>,
}
record!(Item { pointer, value });

impl Item {
    pub(crate) fn whole(value: Option<Bytes>) -> Item {
        let pointer = String::new();
        Item { pointer, value }
    }

    /// Returns whether the item is at, inside or around the value at `pointer`.
    pub(crate) fn overlaps(&self, pointer: &str) -> bool {
        let mut names = self.pointer.split('/').zip(pointer.split('/'));
        names.all(|(one, other)| one == other)
    }
}

/// Returns the JSON pointer to a member of the object at `parent`.
pub(crate) fn pointer_to(parent: &str, name: &str) -> String {
    if !name.bytes().any(|byte| matches!(byte, b'~' | b'/')) {
        return [parent, "/", name].concat();
    }
    format!("{parent}/{}", name.replace('~', "~0").replace('/', "~1"))
}

/// Returns the items that are not among `others`.
pub(crate) fn without(mut items: Vec<Item>, others: &[Item]) -> Vec<Item> {
    let others: BTreeMap<_, _> = others.iter().map(|item| (&item.pointer, &item.value)).collect();
    items.retain(|item| others.get(&item.pointer) != Some(&&item.value));
    items
}

/// Retains the items that equal, contain or are part of any of `others`.
pub(crate) fn retain_overlapping(items: &mut Vec<Item>, others: &[Item]) {
    let others: BTreeSet<String> = others.iter().map(|it| format!("{}/", it.pointer)).collect();
    items.retain(|item| {
        let path = format!("{}/", item.pointer);
        let mut parents = path.match_indices('/').filter_map(|(end, _)| path.get(..=end));
        parents.any(|it| others.contains(it))
            || others
                .range(path.clone()..)
                .next()
                .is_some_and(|it| it.starts_with(&path))
    });
}

/// The values that survive a write, and those that it overwrites.
#[derive(Debug, Default)]
pub(crate) struct Split {
    pub(crate) kept: Vec<Item>,
    pub(crate) displaced: Vec<Item>,
    pointer_bytes: usize,
}

/// Returns the items that turn `converted` into `actual`.
pub(crate) fn difference(actual: Option<&[u8]>, converted: Option<&[u8]>) -> Vec<Item> {
    split(actual, converted, converted).kept
}

/// Divides the difference between `actual` and `before`, given that a write changes the converted document from
/// `before` to `after`.
pub(crate) fn split(actual: Option<&[u8]>, before: Option<&[u8]>, after: Option<&[u8]>) -> Split {
    let mut split = Split::default();
    split.compare("", [actual, before, after], 0);
    split
}

impl Split {
    fn compare(&mut self, pointer: &str, values: [Option<&[u8]>; 3], depth: usize) {
        let [actual, before, after] = values;
        if actual == before {
            return;
        }
        if depth < DEPTH_MAX
            && let Some(actual) = actual.and_then(members)
            && let Some(old) = before.and_then(members)
            && let Some(new) = (before == after)
                .then_some(Cow::Borrowed(&old))
                .or_else(|| members(after?).map(Cow::Owned))
        {
            let (kept, displaced, pointer_bytes) = (self.kept.len(), self.displaced.len(), self.pointer_bytes);
            if self.compare_members(pointer, [&actual, &old, &new], depth) {
                return;
            }
            self.kept.truncate(kept);
            self.displaced.truncate(displaced);
            self.pointer_bytes = pointer_bytes;
        }
        if is_equal(actual, before) || is_equal(actual, after) {
            return;
        }
        self.pointer_bytes += pointer.len();
        let item = Item {
            pointer: pointer.to_owned(),
            value: actual.map(Bytes::copy_from_slice),
        };
        if is_equal(before, after) {
            self.kept.push(item);
        } else {
            self.displaced.push(item);
        }
    }

    /// Returns `false` if the objects must be treated as single values.
    fn compare_members(&mut self, pointer: &str, objects: [&Members<'_>; 3], depth: usize) -> bool {
        let [actual, before, _] = objects;
        // This is how Serde encodes different variants of an enum. Merging them would give an object with two tags.
        if objects.iter().all(|object| object.len() == 1) && actual.keys().ne(before.keys()) {
            return false;
        }
        let added = before.keys().filter(|name| !actual.contains_key(*name));
        actual.keys().chain(added).all(|name| {
            let values = objects.map(|object| object.get(name).copied());
            if values[0] == values[1] {
                return true;
            }
            let pointer = pointer_to(pointer, name);
            if pointer.len() > POINTER_BYTES_MAX {
                return false;
            }
            self.compare(&pointer, values, depth + 1);
            self.kept.len() + self.displaced.len() <= ITEMS_MAX && self.pointer_bytes <= ALL_POINTERS_BYTES_MAX
        })
    }
}

/// Applies `items` to a converted document. An item is added to `displaced` instead if its enclosing object does not
/// exist. All items are displaced if the document would exceed the size limit.
pub(crate) fn restore(converted: Option<Bytes>, items: &[Item], displaced: &mut Vec<Item>) -> Option<Bytes> {
    if items.is_empty() {
        return converted;
    }
    let paths: Vec<Path<'_>> = items.iter().map(|item| (item.pointer.as_str(), item)).collect();
    let restored = restore_at(converted.as_deref(), &paths, displaced).map(Cow::into_owned);
    if restored
        .as_ref()
        .is_some_and(|it| it.len() > limits::DOCUMENT_BYTES_MAX)
    {
        displaced.extend_from_slice(items);
        return converted;
    }
    restored.map(Bytes::from)
}

/// An item, with the part of its pointer that is still to be followed.
type Path<'d> = (&'d str, &'d Item);

fn restore_at<'d>(value: Option<&'d [u8]>, paths: &[Path<'d>], displaced: &mut Vec<Item>) -> Option<Cow<'d, [u8]>> {
    let mut by_name = BTreeMap::<Cow<'_, str>, Vec<Path<'d>>>::new();
    for &(rest, item) in paths {
        let Some(rest) = rest.strip_prefix('/') else {
            return item.value.as_deref().map(Cow::Borrowed);
        };
        let (name, rest) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
        by_name.entry(json::unescaped(name)).or_default().push((rest, item));
    }
    let Some(object) = value.filter(|value| members(value).is_some()) else {
        displaced.extend(paths.iter().map(|(_, item)| (*item).clone()));
        return value.map(Cow::Borrowed);
    };
    let mut output = vec![b'{'];
    let mut put = |name: &[u8], value: Option<Cow<'_, [u8]>>| {
        if let Some(value) = value {
            let comma: &[u8] = if output.len() > 1 { b"," } else { b"" };
            for part in [comma, name, b":", &value] {
                output.extend_from_slice(part);
            }
        }
    };
    for (member, value) in Items::of(object.trim_ascii()).with_values() {
        match name(member.name).and_then(|name| by_name.remove(&name)) {
            Some(paths) => put(member.name, restore_at(Some(value), &paths, displaced)),
            None => put(member.name, Some(value.into())),
        }
    }
    for (name, paths) in by_name {
        put(json::quoted(&name).as_bytes(), restore_at(None, &paths, displaced));
    }
    output.push(b'}');
    Some(output.into())
}

/// Hashes the values that `items` replace in a converted document. Returns `None` if there are many items, or if they
/// might not be restorable.
pub(crate) fn fingerprint(converted: &[u8], items: &[Item], seed: u64) -> Option<u64> {
    let bytes = |item: &Item| item.value.as_ref().map_or(0, Bytes::len);
    let is_large = converted.len() + items.iter().map(bytes).sum::<usize>() > limits::DOCUMENT_BYTES_MAX / 2;
    if items.len() > FINGERPRINT_ITEMS_MAX || is_large {
        return None;
    }
    items.iter().try_fold(seed, |hash, item| {
        let mut value = Some(converted);
        for name in item.pointer.split('/').skip(1) {
            let object = value.filter(|value| value.trim_ascii_start().starts_with(b"{"))?;
            value = json::member(object, &json::unescaped(name));
        }
        Some(xxh3_64_with_seed(value.unwrap_or_default(), hash))
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::{Value, json};

    use super::*;

    /// Returns the restored document after a write, and the pointers of the displaced values.
    fn merge(actual: Value, before: Value, after: Value) -> (Value, Vec<String>) {
        let [actual, before, after] = [actual, before, after].map(|it| Some(Bytes::from(it.to_string())));
        let Split {
            kept, mut displaced, ..
        } = split(actual.as_deref(), before.as_deref(), after.as_deref());
        let restored = restore(after, &kept, &mut displaced).unwrap();
        let pointers = displaced.into_iter().map(|item| item.pointer).collect();
        (serde_json::from_slice(&restored).unwrap(), pointers)
    }

    #[test]
    fn later_write_displaces_only_its_field() {
        let merged = merge(
            json!({"a/b": {"x": 1.234, "y": 1.234}}),
            json!({"a/b": {"x": 1.23, "y": 1.23}}),
            json!({"a/b": {"x": 1.23, "y": 2}}),
        );
        assert_eq!(merged, (json!({"a/b": {"x": 1.234, "y": 2}}), vec!["/a~1b/y".into()]));
    }

    #[test]
    fn enum_variants_are_not_mixed() {
        let merged = merge(json!({"Screening": 1}), json!({"Paying": 1}), json!({"Sold": 1}));
        assert_eq!(merged, (json!({"Sold": 1}), vec![String::new()]));
    }

    #[test]
    fn oversized_result_displaces_items() {
        let half = "x".repeat(limits::DOCUMENT_BYTES_MAX / 2);
        let (document, displaced) = merge(json!({"a": half}), json!({}), json!({"b": half}));
        assert_eq!((document.get("a"), displaced), (None, vec!["/a".into()]));
    }

    #[test]
    fn large_differences_become_single_values() {
        let many: Value = (0..=ITEMS_MAX).map(|number| (number.to_string(), 1)).collect();
        for inner in [many, json!({"n".repeat(POINTER_BYTES_MAX): 1})] {
            let actual = json!({"a": inner}).to_string();
            let items = difference(Some(actual.as_bytes()), Some(br#"{"a":{}}"#));
            assert_eq!((items.len(), items[0].pointer.as_str()), (1, "/a"));
        }
    }

    fn value() -> impl Strategy<Value = Value> {
        let leaf = prop_oneof![Just(Value::Null), (0..3).prop_map(Value::from)];
        leaf.prop_recursive(4, 24, 4, |inner| {
            prop_oneof![
                1 => prop::collection::vec(inner.clone(), 0..3).prop_map(Value::from),
                4 => prop::collection::btree_map("[a/~\"é]?", inner, 0..4).prop_map(Value::from_iter),
            ]
        })
    }

    proptest! {
        #[test]
        fn difference_restores_the_original(actual in value(), converted in value()) {
            prop_assert_eq!(merge(actual.clone(), converted.clone(), converted), (actual, vec![]));
        }

        #[test]
        fn malformed_documents_are_restored(actual in r#"[{}\[\]":,a1\\ ]{0,12}"#, converted in r#"[{}":,a1]{0,12}"#) {
            let items = difference(Some(actual.as_bytes()), Some(converted.as_bytes()));
            let restored = restore(Some(converted.into()), &items, &mut Vec::new());
            prop_assert!(is_equal(restored.as_deref(), Some(actual.as_bytes())));
        }
    }
}
