//! Copying selected fields between documents, leaving all other fields unchanged.

use std::borrow::Cow;

use crate::tables::model::json::{self, Items};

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
    fields: &[String],
    part: bool,
) -> Result<Vec<u8>, NotAnObject> {
    let (document, other) = (object(document)?, object(other)?);
    let fields = fields.iter().map(|pointer| {
        let names: Vec<Cow<'_, str>> = pointer.split('/').skip(1).map(json::unescaped).collect();
        // Pointers descend only into objects, because an array element is not a field.
        let value = names.iter().try_fold(other, |object, name| json::member(object, name));
        Field { names, value }
    });
    let fields: Vec<Field<'_>> = fields.collect();
    Ok(merged(document, &fields.iter().collect::<Vec<_>>(), 0, part))
}

fn object(document: Option<&[u8]>) -> Result<&[u8], NotAnObject> {
    let document = document.map_or(&b"{}"[..], <[u8]>::trim_ascii);
    json::is_object(document).then_some(document).ok_or(NotAnObject)
}

/// Returns `object` with `fields` applied. The first `depth` names of each field's path lead to `object`.
fn merged(object: &[u8], fields: &[&Field<'_>], depth: usize, part: bool) -> Vec<u8> {
    let mut output = vec![b'{'];
    let mut put = |name: &[u8], value: &[u8]| {
        if output.len() > 1 {
            output.push(b',');
        }
        output.extend_from_slice(name);
        output.push(b':');
        output.extend_from_slice(value);
    };
    let mut seen: Vec<&str> = Vec::new();
    for member in Items::of(object) {
        let names = fields.iter().map(|field| &*field.names[depth]);
        let Some(name) = names.into_iter().find(|name| member.is_named(name)) else {
            put(member.name, json::value(member.value));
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
fn changed(value: Option<&[u8]>, fields: &[&Field<'_>], depth: usize, part: bool) -> Option<Vec<u8>> {
    if let [field] = fields
        && field.names.len() == depth
    {
        return field.value.map(<[u8]>::to_vec);
    }
    let is_object = value.is_some_and(|value| value.starts_with(b"{"));
    if !is_object && fields.iter().all(|field| field.value.is_none()) {
        return value.map(|value| json::value(value).to_vec());
    }
    // The fields of different moves can overlap. The field that ends here contains the others.
    if let Some(field) = fields.iter().find(|field| field.names.len() == depth) {
        return field.value.map(<[u8]>::to_vec);
    }
    let object = value.filter(|_| is_object).unwrap_or(b"{}");
    let output = merged(object, fields, depth, part);
    let was_empty = is_object && Items::of(object).next().is_none();
    (!part || was_empty || output != b"{}").then_some(output)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn built(document: Option<&str>, other: Option<&str>, fields: &[&str]) -> Result<String, NotAnObject> {
        let fields: Vec<String> = fields.iter().map(|field| (*field).to_owned()).collect();
        let output = with_fields_of(
            document.map(str::as_bytes),
            other.map(str::as_bytes),
            &fields,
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
    fn overlapping_fields_are_removed_once() {
        for fields in [["/a", "/a"], ["/a", "/a/b"], ["/a/b", "/a"]] {
            let rest = built(Some(r#"{"a":{"b":1,"c":2},"d":3}"#), None, &fields);
            assert_eq!(rest.as_deref(), Ok(r#"{"d":3}"#), "{fields:?}");
        }
    }

    #[test]
    fn only_objects_have_fields() {
        for document in ["5", "[]", "", "{", "{\"a\"}", "{} {}", "{\"a\":1"] {
            assert_eq!(built(Some(document), None, &["/a"]), Err(NotAnObject), "{document}");
            assert_eq!(built(None, Some(document), &["/a"]), Err(NotAnObject), "{document}");
        }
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
