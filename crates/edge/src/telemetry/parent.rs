use client::wire::TRACEPARENT_HEADER;
use environment::RandomSource;

use axum::http::HeaderMap;

/// The span context of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct SpanContext {
    pub trace: u128,
    /// The caller's span.
    pub parent: Option<u64>,
    /// This node's span.
    pub span: u64,
    /// Whether the caller records the trace.
    pub sampled: bool,
}

impl SpanContext {
    /// Continues the caller's trace, or starts a new one if the caller sent no valid parent.
    pub fn of(provided: Option<Parent>, rng: &dyn RandomSource) -> SpanContext {
        // An all-zero id is invalid in this format.
        let number = || rng.next_u64().max(1);
        let new_trace = || (u128::from(number()) << 64) | u128::from(number());
        SpanContext {
            trace: provided.map_or_else(new_trace, |parent| parent.trace),
            parent: provided.map(|parent| parent.span),
            span: number(),
            sampled: provided.is_some_and(|parent| parent.sampled),
        }
    }

    /// Formats the `traceparent` header for an outgoing request.
    pub fn to_header(self) -> String {
        format!(
            "00-{:032x}-{:016x}-{:02x}",
            self.trace,
            self.span,
            u8::from(self.sampled)
        )
    }
}

/// The caller's span, from the `traceparent` header (W3C Trace Context, section 3.2).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Parent {
    pub trace: u128,
    pub span: u64,
    pub sampled: bool,
}

impl Parent {
    /// Returns `None` if the header is missing, repeated or invalid. The standard then requires a new trace.
    pub fn of(headers: &HeaderMap) -> Option<Parent> {
        let mut provided = headers.get_all(TRACEPARENT_HEADER).iter();
        let (only, more) = (provided.next()?, provided.next());
        match more {
            None => Parent::parse(only.to_str().ok()?.trim()),
            Some(_) => None,
        }
    }

    fn parse(text: &str) -> Option<Parent> {
        let mut parts = text.split('-');
        let mut hex = |digits: usize| {
            let part = parts.next()?;
            let is_valid = part.len() == digits
                && part
                    .bytes()
                    .all(|byte| byte.is_ascii_hexdigit() && !byte.is_ascii_uppercase());
            is_valid.then(|| u128::from_str_radix(part, 16).ok()).flatten()
        };
        let (version, trace, span, flags) = (hex(2)?, hex(32)?, hex(16)?, hex(2)?);
        // Later versions may add fields, but version 0 has no more.
        let ends = parts.next().is_none() || version > 0;
        let is_valid = version != 0xff && trace != 0 && span != 0 && ends;
        is_valid.then_some(Parent {
            trace,
            span: span as u64,
            sampled: flags & 1 == 1,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Fixed;

    impl RandomSource for Fixed {
        fn next_u64(&self) -> u64 {
            0x0102_0304_0506_0708
        }
    }

    #[test]
    fn parent_is_parsed_and_continued() {
        let text = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";
        let parent = Parent::parse(text).unwrap();
        assert_eq!(parent.span, 0x00f0_67aa_0ba9_02b7);
        let span = SpanContext::of(Some(parent), &Fixed);
        assert_eq!(span.parent, Some(parent.span));
        assert_eq!(
            span.to_header(),
            "00-4bf92f3577b34da6a3ce929d0e0e4736-0102030405060708-01"
        );
        assert_eq!(
            Parent::parse(&span.to_header()).map(|next| next.trace),
            Some(parent.trace)
        );
    }

    #[test]
    fn invalid_parent_starts_new_trace() {
        for text in [
            "",
            "00",
            "00-00000000000000000000000000000000-00f067aa0ba902b7-01",
            "00-4bf92f3577b34da6a3ce929d0e0e4736-0000000000000000-01",
            "00-4BF92F3577B34DA6A3CE929D0E0E4736-00f067aa0ba902b7-01",
            "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01-more",
            "ff-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01",
            "00-+bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01",
        ] {
            assert_eq!(Parent::parse(text), None, "{text}");
        }
        let later = "cc-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-00-what-comes";
        assert_eq!(Parent::parse(later).map(|parent| parent.sampled), Some(false));
        let fresh = SpanContext::of(None, &Fixed);
        assert_eq!((fresh.parent, fresh.sampled), (None, false));
    }
}
