//! Copying selected fields between documents, leaving all other fields unchanged.

use std::borrow::Cow;
use std::ops::RangeInclusive;

use crate::tables::model::json::{self, Items};

/// Bounds the initial capacity of a merged object, which is otherwise the size of its input.
const INITIAL_BYTES: RangeInclusive<usize> = 128..=1024;

/// The error for a document that is not a JSON object.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("it is no JSON object, and fields of one move")]
pub(crate) struct NotAnObject;

/// A field to copy: the member names on its path, and its value if it has one.
struct Field<'d> {
    names: Vec<Cow<'d, str>>,
    value: Option<&'d [u8]>,
}

/// Returns `document` with `fields` replaced by their values in `other`. Fields that `other` lacks are removed. `None`
/// is treated as an empty object. If `part` is set, a nested object that contained only removed fields is removed too.
pub(crate) fn with_fields_of(
    document: Option<&[u8]>,
    other: Option<&[u8]>,
    fields: &[impl AsRef<str>],
    part: bool,
) -> Result<Vec<u8>, NotAnObject> {
    let (document, other) = (object(document)?, object(other)?);
    let fields = fields.iter().map(|pointer| {
        let names: Vec<Cow<'_, str>> = pointer.as_ref().split('/').skip(1).map(json::unescaped).collect();
        // Pointers descend only into objects, because an array element is not a field.
        let value = names.iter().try_fold(other, |object, name| json::member(object, name));
        Field { names, value }
    });
    let fields: Vec<Field<'_>> = fields.collect();
    Ok(merged(document, &fields.iter().collect::<Vec<_>>(), 0, part))
}

/// Returns the name of a field of `document` that is not among `taken`. With `left_out`, only those fields count, because a move
/// copies all others. The fields of `left_out` must not overlap.
pub(super) fn first_not_taken(
    document: &[u8],
    taken: &[&str],
    left_out: Option<&[String]>,
) -> Result<Option<String>, NotAnObject> {
    // If both lists have the same top-level fields, no field is dropped, and the remaining fields need not be built.
    let is_taken = |field: &String| field.rfind('/') == Some(0) && taken.contains(&field.as_str());
    if left_out.is_some_and(|fields| fields.len() == taken.len() && fields.iter().all(is_taken))
        && json::is_regular_object(document)
    {
        return Ok(None);
    }
    first_remaining(document, taken, left_out)
}

/// Returns the first of `fields` that `document` has twice, or whose enclosing object it has twice.
pub(super) fn first_repeated<'f>(document: &[u8], fields: &'f [String]) -> Option<&'f str> {
    let is_repeated = |pointer: &&str| {
        let mut object = document.trim_ascii();
        for name in pointer.split('/').skip(1).map(json::unescaped) {
            if !object.starts_with(b"{") {
                break;
            }
            let mut members = Items::of(object).filter(|member| member.is_named(&name));
            match (members.next(), members.next()) {
                (Some(only), None) => object = only.value,
                (first, _) => return first.is_some(),
            }
        }
        false
    };
    fields.iter().map(String::as_str).find(is_repeated)
}

fn first_remaining(
    document: &[u8],
    taken: &[&str],
    left_out: Option<&[String]>,
) -> Result<Option<String>, NotAnObject> {
    let rest = with_fields_of(Some(document), None, taken, true)?;
    let rest = match left_out {
        Some(fields) => with_fields_of(None, Some(&rest), fields, true)?,
        None => rest,
    };
    Ok(json::first_name(&rest))
}

fn object(document: Option<&[u8]>) -> Result<&[u8], NotAnObject> {
    let document = document.map_or(&b"{}"[..], <[u8]>::trim_ascii);
    json::is_object(document).then_some(document).ok_or(NotAnObject)
}

/// Returns `object` with `fields` applied. The first `depth` names of each field's path lead to `object`.
fn merged(object: &[u8], fields: &[&Field<'_>], depth: usize, part: bool) -> Vec<u8> {
    let mut output = Vec::with_capacity(object.len().clamp(*INITIAL_BYTES.start(), *INITIAL_BYTES.end()));
    output.push(b'{');
    let mut put = |name: &[u8], value: &[u8]| {
        if output.len() > 1 {
            output.push(b',');
        }
        output.extend_from_slice(name);
        output.push(b':');
        output.extend_from_slice(value);
    };
    let mut seen: Vec<&str> = Vec::new();
    for (member, value) in Items::of(object).with_values() {
        let names = fields.iter().map(|field| &*field.names[depth]);
        let Some(name) = names.into_iter().find(|name| member.is_named(name)) else {
            put(member.name, value);
            continue;
        };
        if seen.contains(&name) {
            continue;
        }
        seen.push(name);
        if let Some(value) = changed(Some(member.value), &under(fields, name, depth), depth + 1, part) {
            put(member.name, &value);
        }
    }
    for field in fields {
        let name = &*field.names[depth];
        if seen.contains(&name) {
            continue;
        }
        seen.push(name);
        if let Some(value) = changed(None, &under(fields, name, depth), depth + 1, part) {
            put(json::quoted(name).as_bytes(), &value);
        }
    }
    output.push(b'}');
    output
}

fn under<'f, 'd>(fields: &[&'f Field<'d>], name: &str, depth: usize) -> Vec<&'f Field<'d>> {
    let under = fields.iter().filter(|field| field.names[depth] == name);
    under.copied().collect()
}

/// Returns the new value of a member that either is one of `fields` or contains some of them.
fn changed<'d>(value: Option<&'d [u8]>, fields: &[&Field<'d>], depth: usize, part: bool) -> Option<Cow<'d, [u8]>> {
    if let [field] = fields
        && field.names.len() == depth
    {
        return field.value.map(Cow::Borrowed);
    }
    let is_object = value.is_some_and(|value| value.starts_with(b"{"));
    if !is_object && fields.iter().all(|field| field.value.is_none()) {
        return value.map(json::value).map(Cow::Borrowed);
    }
    // The fields of different moves can overlap. This check must follow the previous one, because released binaries retain an
    // overlapping field that is not an object.
    if let Some(field) = fields.iter().find(|field| field.names.len() == depth) {
        return field.value.map(Cow::Borrowed);
    }
    let object = value.filter(|_| is_object).unwrap_or(b"{}");
    let output = merged(object, fields, depth, part);
    let was_empty = is_object && Items::of(object).next().is_none();
    (!part || was_empty || output != b"{}").then_some(Cow::Owned(output))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn built(document: Option<&str>, other: Option<&str>, fields: &[&str]) -> Result<String, NotAnObject> {
        let output = with_fields_of(
            document.map(str::as_bytes),
            other.map(str::as_bytes),
            fields,
            document.is_none(),
        )?;
        Ok(String::from_utf8(output).unwrap())
    }

    #[test]
    fn only_selected_fields_are_copied() {
        for (document, other, fields, expected) in [
            (
                Some(r#"{"a":1,"b":2}"#),
                Some(r#"{"b":3,"c":4}"#),
                &["/b"][..],
                r#"{"a":1,"b":3}"#,
            ),
            (Some(r#"{ "a" : 1.0 , "b" : 2 }"#), None, &["/b"], r#"{"a":1.0}"#),
            (None, Some(r#"{"b":null,"c":4}"#), &["/b", "/x"], r#"{"b":null}"#),
            (None, None, &["/b"], "{}"),
            (Some(r#"{"a":{"b":1,"c":2}}"#), None, &["/a/b"], r#"{"a":{"c":2}}"#),
            (Some(r#"{"a":{"b":1}}"#), None, &["/a/b"], r#"{"a":{}}"#),
            (Some(r#"{"a":5}"#), None, &["/a/b"], r#"{"a":5}"#),
            (
                Some(r#"{"x":1}"#),
                Some(r#"{"a":{"b":1,"c":2,"d":3}}"#),
                &["/a/b", "/a/d"],
                r#"{"x":1,"a":{"b":1,"d":3}}"#,
            ),
            (
                Some(r#"{"a":[1,2]}"#),
                Some(r#"{"a":[3]}"#),
                &["/a/0"],
                r#"{"a":[1,2]}"#,
            ),
            (
                Some(r#"{"a/b":1,"\u0063":2}"#),
                Some(r#"{"a/b":3}"#),
                &["/a~1b", "/c"],
                r#"{"a/b":3}"#,
            ),
        ] {
            assert_eq!(
                built(document, other, fields).as_deref(),
                Ok(expected),
                "{document:?} {other:?}"
            );
        }
    }

    #[test]
    fn overlapping_fields_remove_only_objects() {
        for fields in [["/a", "/a"], ["/a", "/a/b"], ["/a/b", "/a"]] {
            let rest = built(Some(r#"{"a":{"b":1,"c":2},"d":3}"#), None, &fields);
            assert_eq!(rest.as_deref(), Ok(r#"{"d":3}"#), "{fields:?}");
            let scalar = built(Some(r#"{"a":1}"#), None, &fields);
            assert_eq!(scalar.as_deref(), Ok(r#"{"a":1}"#), "{fields:?}");
        }
    }

    #[test]
    fn only_repeats_on_the_path_count() {
        for (document, is_repeated) in [
            (r#"{"a":{"b":1,"\u0062":2}}"#, true),
            (r#" {"a":{"b":1},"a":3}"#, true),
            (r#"{"a":{"b":{"c":1,"c":2},"c":1,"c":2},"b":1,"b":2}"#, false),
            (r#"{"a":["b","b"]}"#, false),
            ("{", false),
        ] {
            let found = first_repeated(document.as_bytes(), &["/a/b".to_owned()]).is_some();
            assert_eq!(found, is_repeated, "{document}");
        }
    }

    #[test]
    fn only_objects_have_fields() {
        for document in ["5", "[]", "", "{", "{\"a\"}", "{} {}", "{\"a\":1"] {
            assert_eq!(built(Some(document), None, &["/a"]), Err(NotAnObject), "{document}");
            assert_eq!(built(None, Some(document), &["/a"]), Err(NotAnObject), "{document}");
        }
    }

    #[test]
    fn quote_in_scalar_disables_shortcut() {
        let document = br#"{"x":a"b,"p":c"d,"y":"}"}"#;
        assert!(json::is_object(document));
        let found = first_not_taken(document, &["/p"], Some(&["/p".to_owned()]));
        assert_eq!(found, Err(NotAnObject));
    }

    fn document() -> impl Strategy<Value = String> {
        const VALUES: &[&str] = &["1", "null", "{}", r#"{"b":1}"#, r#"{"b":[],"c":3}"#, r#""x""#];
        let member = |name: &'static str| {
            let value = proptest::option::of(proptest::sample::select(VALUES));
            value.prop_map(move |value| value.map(|value| format!("\"{name}\":{value}")))
        };
        (member("a"), member("b"), member("c")).prop_map(|(a, b, c)| {
            let members: Vec<String> = [a, b, c].into_iter().flatten().collect();
            format!("{{{}}}", members.join(","))
        })
    }

    proptest! {
        /// Released binaries have no shortcut, and must get the same result, even for invalid JSON.
        #[test]
        fn shortcut_does_not_change_dropped_field(
            document in r#"\{(("a"|"b"|"\\u0061"|a|):("c"|1|1"|1\[|\{"b":1\}|\[|"\}"|)[, ]?){0,4}\}"#,
            taken in proptest::sample::subsequence(vec!["/a", "/b", "/a/b", "/a"], 0..4),
            left_out in proptest::sample::subsequence(vec!["/a".to_owned(), "/b".to_owned()], 0..3),
        ) {
            let (document, left_out) = (document.as_bytes(), Some(&left_out[..]));
            let same: Vec<&str> = left_out.into_iter().flatten().map(String::as_str).collect();
            for taken in [taken, same] {
                prop_assert_eq!(first_not_taken(document, &taken, left_out), first_remaining(document, &taken, left_out));
            }
        }

        /// Splitting a document and merging the parts restores it, whichever fields it has.
        #[test]
        fn split_fields_round_trip(document in document(), nested in any::<bool>()) {
            let fields: &[&str] = if nested { &["/a/b", "/c"] } else { &["/a"] };
            let part = built(None, Some(&document), fields).unwrap();
            let rest = built(Some(&document), None, fields).unwrap();
            let whole = built(Some(&rest), Some(&part), fields).unwrap();
            for pointer in ["/a", "/a/b", "/a/c", "/b", "/b/b", "/c", "/c/b"] {
                let found = |document: &str| {
                    let value = json::find(document.as_bytes(), pointer).map(json::value);
                    // The members of an object may have been reordered.
                    value.map(|value| if value.starts_with(b"{") { b"{".to_vec() } else { value.to_vec() })
                };
                prop_assert_eq!(found(&whole), found(&document), "{} of {}", pointer, whole);
            }
            prop_assert_eq!(built(Some(&whole), None, fields).unwrap(), rest);
        }
    }
}
