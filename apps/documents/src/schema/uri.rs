//! Resolution of URI references (RFC 3986, section 5.2). A URI only identifies a schema, and is never fetched.

/// Splits a reference at its fragment.
pub fn split_fragment(reference: &str) -> (&str, &str) {
    reference.split_once('#').unwrap_or((reference, ""))
}

/// Resolves a reference without a fragment against an absolute URI.
pub fn resolve(base: &str, reference: &str) -> String {
    let (base, own) = (Parts::of(base), Parts::of(reference));
    let is_relative = own.scheme.is_empty() && own.authority.is_empty();
    let scheme = if own.scheme.is_empty() { base.scheme } else { own.scheme };
    let authority = if is_relative { base.authority } else { own.authority };
    let (path, query) = if !is_relative || own.path.starts_with('/') {
        (own.path.to_owned(), own.query)
    } else if own.path.is_empty() {
        let query = if own.query.is_empty() { base.query } else { own.query };
        (base.path.to_owned(), query)
    } else {
        let directory = match base.path.rfind('/') {
            Some(slash) => &base.path[..=slash],
            None if authority.is_empty() => "",
            None => "/",
        };
        ([directory, own.path].concat(), own.query)
    };
    [scheme, authority, &without_dot_segments(&path), query].concat()
}

/// The components of a reference, each with its delimiters.
struct Parts<'a> {
    scheme: &'a str,
    authority: &'a str,
    path: &'a str,
    query: &'a str,
}

impl Parts<'_> {
    fn of(reference: &str) -> Parts<'_> {
        let (rest, query) = reference.split_at(reference.find('?').unwrap_or(reference.len()));
        let colon = rest.find(':').filter(|colon| !rest[..*colon].contains('/'));
        let (scheme, rest) = rest.split_at(colon.map_or(0, |colon| colon + 1));
        let host = rest.strip_prefix("//");
        let (authority, path) = rest.split_at(host.map_or(0, |host| 2 + host.find('/').unwrap_or(host.len())));
        Parts {
            scheme,
            authority,
            path,
            query,
        }
    }
}

fn without_dot_segments(path: &str) -> String {
    let mut segments = Vec::new();
    for segment in path.split('/') {
        match segment {
            ".." if segments.len() > 1 => drop(segments.pop()),
            "." | ".." => {}
            _ => segments.push(segment),
        }
    }
    if path.ends_with("/.") || path.ends_with("/..") {
        segments.push("");
    }
    segments.join("/")
}

/// Decodes percent-escapes. Returns `None` if one is malformed.
pub fn decode(fragment: &str) -> Option<String> {
    let mut parts = fragment.split('%');
    let mut bytes = Vec::from(parts.next()?);
    for part in parts {
        let (digits, rest) = part.split_at_checked(2)?;
        bytes.push(u8::from_str_radix(digits, 16).ok()?);
        bytes.extend_from_slice(rest.as_bytes());
    }
    String::from_utf8(bytes).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn references_resolve_as_in_rfc_3986() {
        for (reference, expected) in [
            ("g:h", "g:h"),
            ("./g", "http://a/b/c/g"),
            ("/g", "http://a/g"),
            ("//g", "http://g"),
            ("?y", "http://a/b/c/d;p?y"),
            ("", "http://a/b/c/d;p?q"),
            ("..", "http://a/b/"),
            ("../../../g", "http://a/g"),
            ("g?y/../x", "http://a/b/c/g?y/../x"),
        ] {
            assert_eq!(resolve("http://a/b/c/d;p?q", reference), expected);
        }
    }
}
