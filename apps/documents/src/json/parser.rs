//! Builds a [`Json`] tree. The text has already been validated, so this does not check all of the syntax again.

use std::borrow::Cow;

use super::{Json, order};

/// The maximum nesting depth. Release 0.2.0 accepted schemas and documents almost this deep.
const DEPTH_MAX: usize = 128;
const MALFORMED: &str = "it is not valid JSON";

type Parsed<T> = Result<T, &'static str>;

pub(super) fn parse(text: &str) -> Parsed<Json<'_>> {
    Parser { text, at: 0 }.value(0)
}

struct Parser<'a> {
    text: &'a str,
    at: usize,
}

impl<'a> Parser<'a> {
    /// Skips whitespace and separators, and returns the first byte of the next token.
    fn peek(&mut self) -> Parsed<u8> {
        loop {
            match *self.text.as_bytes().get(self.at).ok_or(MALFORMED)? {
                ..=b' ' | b',' | b':' => self.at += 1,
                byte => return Ok(byte),
            }
        }
    }

    fn value(&mut self, depth: usize) -> Parsed<Json<'a>> {
        match self.peek()? {
            b'"' => self.string().map(Json::String),
            b'[' | b'{' if depth == DEPTH_MAX => Err("it is nested too deeply"),
            b'[' => self.array(depth + 1),
            b'{' => self.object(depth + 1),
            first => {
                let rest = &self.text.as_bytes()[self.at..];
                let length = rest
                    .iter()
                    .position(|byte| matches!(byte, 0..=b' ' | b',' | b']' | b'}'));
                let start = self.at;
                self.at += length.unwrap_or(rest.len());
                match first {
                    b'n' => Ok(Json::Null),
                    b't' | b'f' => Ok(Json::Bool(first == b't')),
                    b'-' | b'0'..=b'9' => self.text.get(start..self.at).map(Json::Number).ok_or(MALFORMED),
                    _ => Err(MALFORMED),
                }
            }
        }
    }

    fn array(&mut self, depth: usize) -> Parsed<Json<'a>> {
        self.at += 1;
        let mut items = Vec::new();
        while self.peek()? != b']' {
            items.push(self.value(depth)?);
        }
        self.at += 1;
        Ok(Json::Array(items))
    }

    fn object(&mut self, depth: usize) -> Parsed<Json<'a>> {
        self.at += 1;
        let mut members = Vec::new();
        while self.peek()? == b'"' {
            members.push((self.string()?, self.value(depth)?));
        }
        self.at += 1;
        members.sort_unstable_by(|(one, _), (other, _)| order(one, other));
        if members.windows(2).any(|pair| pair[0].0 == pair[1].0) {
            return Err("an object has a duplicate key");
        }
        Ok(Json::Object(members))
    }

    fn string(&mut self) -> Parsed<Cow<'a, str>> {
        let (bytes, start) = (self.text.as_bytes(), self.at);
        let (mut end, mut is_escaped) = (start + 1, false);
        loop {
            match *bytes.get(end).ok_or(MALFORMED)? {
                b'"' => break,
                b'\\' => (end, is_escaped) = (end + 2, true),
                _ => end += 1,
            }
        }
        self.at = end + 1;
        if !is_escaped {
            return Ok(Cow::Borrowed(&self.text[start + 1..end]));
        }
        let decoded = serde_json::from_str(&self.text[start..=end]);
        decoded.map(Cow::Owned).or(Err("a string has an unpaired surrogate"))
    }
}
