//! Parsing of path parameters.

use std::borrow::Cow;
use std::str::FromStr;

use percent_encoding::percent_decode_str;

use super::route::PathPattern;
use crate::codes::ApiError;

/// Parses the parameters of a path that matches `pattern`.
pub(crate) fn parse<T: PathValues>(pattern: &PathPattern, path: &str) -> Result<T, ApiError> {
    T::parse(pattern, path).map_err(|error| ApiError::malformed(format!("invalid path {path:?}: {error}")))
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum PathError {
    #[error("Invalid URL: Invalid UTF-8 in `{0}`")]
    NotUtf8(&'static str),
    #[error("Invalid URL: Cannot parse `{value}` to a `{kind}`")]
    Invalid { value: String, kind: &'static str },
    #[error("Invalid URL: Cannot parse value at index {index} with value `{value}` to a `{kind}`")]
    InvalidAt {
        index: usize,
        value: String,
        kind: &'static str,
    },
    #[error("the route and its handler have different numbers of parameters; please report this bug")]
    WrongCount,
}

/// All parameters of a path: one value, or a tuple in the order of the path.
pub(crate) trait PathValues: Sized {
    fn parse(pattern: &PathPattern, path: &str) -> Result<Self, PathError>;
}

/// The type of one parameter.
pub(crate) trait PathValue: FromStr {
    /// The type's name in error messages.
    const KIND: &'static str;
}

impl PathValue for String {
    const KIND: &'static str = "String";
}

impl PathValue for u32 {
    const KIND: &'static str = "u32";
}

impl PathValue for u64 {
    const KIND: &'static str = "u64";
}

impl<A: PathValue> PathValues for A {
    fn parse(pattern: &PathPattern, path: &str) -> Result<Self, PathError> {
        let [value] = decode(pattern, path)?;
        value.parse().map_err(|_| PathError::Invalid {
            value: value.into_owned(),
            kind: A::KIND,
        })
    }
}

impl<A: PathValue, B: PathValue> PathValues for (A, B) {
    fn parse(pattern: &PathPattern, path: &str) -> Result<Self, PathError> {
        let [a, b] = decode(pattern, path)?;
        Ok((element(0, &a)?, element(1, &b)?))
    }
}

impl<A: PathValue, B: PathValue, C: PathValue> PathValues for (A, B, C) {
    fn parse(pattern: &PathPattern, path: &str) -> Result<Self, PathError> {
        let [a, b, c] = decode(pattern, path)?;
        Ok((element(0, &a)?, element(1, &b)?, element(2, &c)?))
    }
}

fn element<T: PathValue>(index: usize, value: &str) -> Result<T, PathError> {
    value.parse().map_err(|_| PathError::InvalidAt {
        index,
        value: value.to_owned(),
        kind: T::KIND,
    })
}

fn decode<'a, const N: usize>(pattern: &PathPattern, path: &'a str) -> Result<[Cow<'a, str>; N], PathError> {
    let parameters = pattern.parameters(path);
    if parameters.len() != N {
        return Err(PathError::WrongCount);
    }
    let mut values = [const { Cow::Borrowed("") }; N];
    for (value, (name, encoded)) in values.iter_mut().zip(parameters) {
        let decoded = percent_decode_str(encoded).decode_utf8();
        *value = decoded.map_err(|_| PathError::NotUtf8(name.trim_matches(['{', '}'])))?;
    }
    Ok(values)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parameters_are_decoded_before_parsing() {
        let pattern = PathPattern::new("/{id}/files/{name}");
        let parse = |path| <(u64, String)>::parse(&pattern, path);
        assert_eq!(parse("/%37/files/a%2Fb+%").unwrap(), (7, "a/b+%".to_owned()));
        assert!(matches!(
            parse("/x/files/a"),
            Err(PathError::InvalidAt { index: 0, .. })
        ));
        assert!(matches!(parse("/x/files/%ff"), Err(PathError::NotUtf8("name"))));
        assert!(matches!(u64::parse(&pattern, "/7/files/a"), Err(PathError::WrongCount)));
    }
}
