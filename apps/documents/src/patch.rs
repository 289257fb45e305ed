//! JSON Patch (RFC 6902). Values that are not patched keep their exact original text.

use std::borrow::Cow;
use std::fmt;

use sdk::Refusal;
use serde::de::{MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

use crate::json::{Json, pointer, quoted};

/// The maximum nesting depth of a patched document. The document routes apply the same limit to whole documents.
const DEPTH_MAX: usize = 100;
/// The total size of the values that one patch may copy. Without it, each operation could double the document.
const COPIED_BYTES_MAX: usize = 1 << 20;

#[derive(Deserialize)]
struct Operation<'a> {
    op: String,
    path: String,
    /// Not a string, because an operation must ignore the members that it does not define.
    #[serde(borrow, default)]
    from: Option<&'a RawValue>,
    #[serde(borrow, default, deserialize_with = "crate::write::present")]
    value: Option<&'a RawValue>,
}

enum Failure {
    Invalid(String),
    TestFailed,
}

impl From<&str> for Failure {
    fn from(why: &str) -> Failure {
        Failure::Invalid(why.to_owned())
    }
}

/// Returns `document` with all operations of `patch` applied.
pub fn patched(document: &str, patch: &str) -> Result<String, Refusal> {
    let invalid = |why: String| Refusal::coded("invalid_document", why);
    let operations: Vec<&RawValue> =
        serde_json::from_str(patch).map_err(|_| invalid("a JSON Patch must be an array of operations".to_owned()))?;
    let mut target = Target {
        root: Node::Text(document.into()),
        copied_bytes: 0,
    };
    for (position, operation) in operations.into_iter().enumerate() {
        let describe = |why: &str| format!("operation {position} of the patch failed: {why}");
        // Serde would also read an array as a struct.
        if !operation.get().starts_with('{') {
            return Err(invalid(describe("it is not an object")));
        }
        let operation: Operation<'_> =
            serde_json::from_str(operation.get()).map_err(|error| invalid(describe(&error.to_string())))?;
        target.apply(&operation).map_err(|failure| match failure {
            Failure::Invalid(why) => invalid(describe(&why)),
            Failure::TestFailed => {
                let why = format!("{} does not have the tested value", quoted(&operation.path));
                Refusal::coded("changed", describe(&why))
            }
        })?;
    }
    let result = target.root.text().into_owned();
    // Release 0.2.0 stored deeper documents.
    if depth(&result) > DEPTH_MAX && depth(document) <= DEPTH_MAX {
        return Err(invalid(format!(
            "the patched document is nested more than {DEPTH_MAX} levels deep"
        )));
    }
    Ok(result)
}

struct Target<'a> {
    root: Node<'a>,
    copied_bytes: usize,
}

impl<'a> Target<'a> {
    fn apply(&mut self, operation: &Operation<'a>) -> Result<(), Failure> {
        let path = Path::parse(&operation.path)?;
        let value = || operation.value.map(RawValue::get).ok_or("it has no member \"value\"");
        let from = || {
            let from = operation
                .from
                .and_then(|from| serde_json::from_str::<String>(from.get()).ok());
            Path::parse(&from.ok_or("it has no string \"from\"")?)
        };
        match operation.op.as_str() {
            "add" => self.add(&path, value()?.into()),
            "remove" => self.remove(&path).map(drop),
            "replace" => {
                *self.find(&path)? = Node::Text(value()?.into());
                Ok(())
            }
            "move" => {
                let from = from()?;
                if from.tokens == path.tokens {
                    return self.find(&from).map(drop);
                }
                if path.tokens.starts_with(&from.tokens) {
                    return Err("a value cannot be moved into itself".into());
                }
                let moved = self.remove(&from)?.text();
                self.add(&path, moved)
            }
            "copy" => {
                let copy = self.find(&from()?)?.text();
                self.copied_bytes += copy.len();
                if self.copied_bytes > COPIED_BYTES_MAX {
                    return Err(Failure::Invalid(format!(
                        "a patch can copy at most {COPIED_BYTES_MAX} bytes"
                    )));
                }
                self.add(&path, copy)
            }
            "test" => {
                let expected = Json::parse(value()?)?;
                let actual = self.find(&path).or(Err(Failure::TestFailed))?.text();
                let is_equal = Json::parse(&actual)?.compare(&expected).is_eq();
                if is_equal { Ok(()) } else { Err(Failure::TestFailed) }
            }
            _ => Err("op must be add, remove, replace, move, copy or test".into()),
        }
    }

    fn find(&mut self, path: &Path) -> Result<&mut Node<'a>, Failure> {
        self.root.descend(&path.tokens).ok_or_else(|| path.missing(""))
    }

    /// Inserts a value as text, so that the depth of the tree never exceeds the length of a path.
    fn add(&mut self, path: &Path, value: Cow<'a, str>) -> Result<(), Failure> {
        let value = Node::Text(value);
        let Some((last, parents)) = path.tokens.split_last() else {
            self.root = value;
            return Ok(());
        };
        match self.root.descend(parents).and_then(Node::expand) {
            Some(Node::Object(members)) => match only_member(members, last) {
                Some(member) => *member = value,
                None => members.push((last.clone(), value)),
            },
            Some(Node::Array(items)) => {
                let position = if last == "-" {
                    Some(items.len())
                } else {
                    pointer::index(last)
                };
                let position = position.filter(|position| *position <= items.len());
                items.insert(position.ok_or_else(|| path.missing("the array position "))?, value);
            }
            Some(Node::Text(_)) | None => return Err(path.missing("an object or array that could contain ")),
        }
        Ok(())
    }

    fn remove(&mut self, path: &Path) -> Result<Node<'a>, Failure> {
        let (last, parents) = path.tokens.split_last().ok_or("the whole document cannot be removed")?;
        let removed = match self.root.descend(parents).and_then(Node::expand) {
            // Of several members with the name, JSON parsers read the last.
            Some(Node::Object(members)) => {
                let named = members.extract_if(.., |(name, _)| name == last);
                named.last().map(|(_, member)| member)
            }
            Some(Node::Array(items)) => {
                let position = pointer::index(last).filter(|position| *position < items.len());
                position.map(|position| items.remove(position))
            }
            Some(Node::Text(_)) | None => None,
        };
        removed.ok_or_else(|| path.missing(""))
    }
}

struct Path {
    quoted: String,
    tokens: Vec<String>,
}

impl Path {
    fn parse(text: &str) -> Result<Path, Failure> {
        let quoted = quoted(text);
        match pointer::tokens(text) {
            Some(tokens) if tokens.len() <= DEPTH_MAX => Ok(Path { quoted, tokens }),
            Some(_) => Err(Failure::Invalid(format!("a path can have at most {DEPTH_MAX} parts"))),
            None => Err(Failure::Invalid(format!(
                "{quoted} is not a JSON pointer, such as \"/a/0\""
            ))),
        }
    }

    fn missing(&self, what: &str) -> Failure {
        Failure::Invalid(format!("{what}{} does not exist", self.quoted))
    }
}

/// A value that is parsed only as far as the operations reach into it.
enum Node<'a> {
    Text(Cow<'a, str>),
    Array(Vec<Node<'a>>),
    Object(Vec<(String, Node<'a>)>),
}

impl<'a> Node<'a> {
    /// Splits the text of an array or object into its children.
    fn expand(&mut self) -> Option<&mut Node<'a>> {
        match self {
            Node::Text(Cow::Borrowed(text)) => *self = Node::split(text, &Cow::Borrowed)?,
            Node::Text(Cow::Owned(text)) => *self = Node::split(text, &|child| Cow::Owned(child.to_owned()))?,
            Node::Array(_) | Node::Object(_) => {}
        }
        Some(self)
    }

    fn split<'t>(text: &'t str, keep: &dyn Fn(&'t str) -> Cow<'a, str>) -> Option<Node<'a>> {
        let child = |value: &'t RawValue| Node::Text(keep(value.get()));
        if text.starts_with('[') {
            let items: Vec<&RawValue> = serde_json::from_str(text).ok()?;
            return Some(Node::Array(items.into_iter().map(child).collect()));
        }
        let members = serde_json::Deserializer::from_str(text).deserialize_map(Members).ok()?;
        let members = members.into_iter().map(|(name, value)| (name, child(value)));
        Some(Node::Object(members.collect()))
    }

    fn descend(&mut self, tokens: &[String]) -> Option<&mut Node<'a>> {
        tokens.iter().try_fold(self, |node, token| match node.expand()? {
            Node::Object(members) => only_member(members, token),
            Node::Array(items) => items.get_mut(pointer::index(token)?),
            Node::Text(_) => None,
        })
    }

    fn text(&self) -> Cow<'a, str> {
        if let Node::Text(text) = self {
            return text.clone();
        }
        let mut text = String::new();
        self.write(&mut text);
        text.into()
    }

    fn write(&self, out: &mut String) {
        let separator = |position: usize| if position == 0 { "" } else { "," };
        match self {
            Node::Text(text) => out.push_str(text),
            Node::Array(items) => {
                out.push('[');
                for (position, item) in items.iter().enumerate() {
                    out.push_str(separator(position));
                    item.write(out);
                }
                out.push(']');
            }
            Node::Object(members) => {
                out.push('{');
                for (position, (name, member)) in members.iter().enumerate() {
                    out.extend([separator(position), &quoted(name), ":"]);
                    member.write(out);
                }
                out.push('}');
            }
        }
    }
}

/// Returns the last member with this name, and removes the others. Most JSON parsers read the last one, but filters and
/// indexes read the first.
fn only_member<'m, 'a>(members: &'m mut Vec<(String, Node<'a>)>, name: &str) -> Option<&'m mut Node<'a>> {
    let last = members.iter().rposition(|member| member.0 == name)?;
    let removed = members.extract_if(..last, |member| member.0 == name).count();
    members.get_mut(last - removed).map(|(_, member)| member)
}

/// Reads the members of an object, in their order.
struct Members;

impl<'de> Visitor<'de> for Members {
    type Value = Vec<(String, &'de RawValue)>;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        std::iter::from_fn(|| map.next_entry().transpose()).collect()
    }
}

/// Returns the nesting depth of valid JSON.
fn depth(json: &str) -> usize {
    let (mut depth, mut deepest, mut is_string) = (0_usize, 0, false);
    let mut bytes = json.bytes();
    while let Some(byte) = bytes.next() {
        match byte {
            b'"' => is_string = !is_string,
            b'\\' => drop(bytes.next()),
            b'[' | b'{' if !is_string => {
                depth += 1;
                deepest = deepest.max(depth);
            }
            b']' | b'}' if !is_string => depth = depth.saturating_sub(1),
            _ => {}
        }
    }
    deepest
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the patched document, or the code of the refusal.
    fn apply(document: &str, operations: &str) -> String {
        patched(document, &format!("[{operations}]")).unwrap_or_else(|refusal| {
            let refusal: serde_json::Value = serde_json::from_slice(refusal.as_bytes()).unwrap();
            refusal["code"].as_str().unwrap().to_owned()
        })
    }

    #[test]
    fn operations_follow_rfc_6902() {
        let cases = r#"{"op":"add","path":"/a/-","value":null} => {"z":1.10,"a":[1,{"b~/": 2},null]}
            {"op":"add","path":"/a/0","value":1e400,"from":5} => {"z":1.10,"a":[1e400,1,{"b~/": 2}]}
            {"op":"remove","path":"/a/1/b~0~1"} => {"z":1.10,"a":[1,{}]}
            {"op":"replace","path":"","value":null} => null
            {"op":"move","from":"/a/1","path":"/z"} => {"z":{"b~/": 2},"a":[1]}
            {"op":"copy","from":"","path":"/a"},{"op":"remove","path":"/a/a"} => {"z":1.10,"a":{"z":1.10}}
            {"op":"test","path":"/z","value":11e-1},{"op":"remove","path":"/a"} => {"z":1.10}
            {"op":"test","path":"/z","value":1.10000000000000000001} => changed
            {"op":"test","path":"/y","value":null} => changed
            {"op":"add","path":"/a/3","value":0} => invalid_document
            {"op":"add","path":"/z/a","value":0} => invalid_document
            {"op":"add","path":"/b"} => invalid_document
            {"op":"remove","path":"/a/01"} => invalid_document
            {"op":"replace","path":"z","value":0} => invalid_document
            {"op":"move","from":"/a","path":"/a/0"} => invalid_document
            {"op":"add","path":"/b","value":0,"op":"remove"} => invalid_document
            ["remove","/z"] => invalid_document"#;
        for case in cases.lines() {
            let (operations, expected) = case.trim().split_once(" => ").unwrap();
            assert_eq!(
                apply(r#"{"z":1.10,"a":[1,{"b~/": 2}]}"#, operations),
                expected,
                "{operations}"
            );
        }
    }

    #[test]
    fn growth_is_bounded() {
        let double = [r#"{"op":"copy","from":"","path":"/-"}"#; 40].join(",");
        assert_eq!(apply("[0]", &double), "invalid_document");
        let nested = |depth: usize| "[".repeat(depth) + &"]".repeat(depth);
        let add = |depth| {
            apply(
                "[]",
                &format!(r#"{{"op":"add","path":"/0","value":{}}}"#, nested(depth)),
            )
        };
        assert_eq!(
            [add(DEPTH_MAX - 1), add(DEPTH_MAX)],
            [nested(DEPTH_MAX), "invalid_document".to_owned()]
        );
    }

    #[test]
    fn patched_keys_lose_their_duplicates() {
        for (operation, expected) in [
            (r#"{"op":"replace","path":"/a","value":3}"#, r#"{"b":0,"a":3}"#),
            (r#"{"op":"add","path":"/a","value":3}"#, r#"{"b":0,"a":3}"#),
            (r#"{"op":"add","path":"/a/-","value":3}"#, r#"{"b":0,"a":[2,3]}"#),
        ] {
            assert_eq!(apply(r#"{"a":[1],"b":0,"a":[2]}"#, operation), expected, "{operation}");
        }
    }
}
