//! The console's files, which are built from `console/` at the repository's root and embedded in the binary.

use std::io::Write;
use std::sync::OnceLock;

use axum::http::{HeaderMap, HeaderName, StatusCode, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use machine::Digest;

use crate::http::feed::thousandths;
use crate::server::workers::Workers;

const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src 'self'; \
    base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'";

/// The headers of every file. The server adds `X-Content-Type-Options` to all responses.
const HEADERS: [(HeaderName, &str); 7] = [
    (header::CONTENT_SECURITY_POLICY, POLICY),
    (header::REFERRER_POLICY, "no-referrer"),
    (header::X_FRAME_OPTIONS, "DENY"),
    (HeaderName::from_static("cross-origin-opener-policy"), "same-origin"),
    (HeaderName::from_static("cross-origin-resource-policy"), "same-origin"),
    // Browsers must revalidate the files, because an upgrade changes their content but not their names.
    (header::CACHE_CONTROL, "no-cache"),
    (header::VARY, "accept-encoding"),
];

macro_rules! asset {
    ($name:literal, $media_type:literal) => {
        Asset {
            name: $name,
            media_type: $media_type,
            content: include_bytes!(concat!("assets/", $name)),
            prepared: OnceLock::new(),
        }
    };
}

static ASSETS: [Asset; 4] = [
    asset!("index.html", "text/html; charset=utf-8"),
    asset!("console.js", "text/javascript; charset=utf-8"),
    asset!("console.css", "text/css; charset=utf-8"),
    asset!("icon.svg", "image/svg+xml"),
];

pub(super) struct Asset {
    name: &'static str,
    media_type: &'static str,
    content: &'static [u8],
    prepared: OnceLock<Prepared>,
}

/// The values that are derived from a file's content on its first request.
struct Prepared {
    /// The content's hash, in quotes.
    entity_tag: String,
    /// The compressed content, or `None` if compression failed.
    gzip: Option<Vec<u8>>,
}

pub(super) fn find(name: &str) -> Option<&'static Asset> {
    ASSETS.iter().find(|asset| asset.name == name)
}

impl Asset {
    pub async fn respond(&'static self, workers: &Workers, request: &HeaderMap) -> Response {
        let prepared = match self.prepared.get() {
            Some(prepared) => prepared,
            None => workers.run(|| self.prepared.get_or_init(|| self.prepare())).await,
        };
        // The tag is weak, because both encodings share it.
        let entity_tag = [(header::ETAG, format!("W/{}", prepared.entity_tag))];
        let is_current = |tag: &str| tag == "*" || tag.trim_start_matches("W/") == prepared.entity_tag;
        if elements(request, header::IF_NONE_MATCH).any(is_current) {
            return (StatusCode::NOT_MODIFIED, HEADERS, entity_tag).into_response();
        }
        let gzip = prepared.gzip.as_deref().filter(|_| accepts_gzip(request));
        let encoding = gzip.map(|_| [(header::CONTENT_ENCODING, "gzip")]);
        let body = Bytes::from_static(gzip.unwrap_or(self.content));
        let media_type = [(header::CONTENT_TYPE, self.media_type)];
        (HEADERS, entity_tag, media_type, encoding, body).into_response()
    }

    fn prepare(&self) -> Prepared {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::best());
        Prepared {
            entity_tag: format!("\"{}\"", Digest::of(self.content)),
            gzip: encoder.write_all(self.content).and_then(|()| encoder.finish()).ok(),
        }
    }
}

/// Returns the elements of a header whose value is a comma-separated list.
fn elements(headers: &HeaderMap, name: HeaderName) -> impl Iterator<Item = &str> {
    let values = headers.get_all(name).into_iter();
    let lists = values.filter_map(|value| value.to_str().ok());
    lists.flat_map(|list| list.split(',')).map(str::trim)
}

/// Evaluates `Accept-Encoding`, in which `gzip` takes precedence over `*` (RFC 9110, section 12.5.3).
fn accepts_gzip(headers: &HeaderMap) -> bool {
    let weight = |wanted: &str| {
        elements(headers, header::ACCEPT_ENCODING).find_map(|element| {
            let (coding, parameters) = element.split_once(';').unwrap_or((element, ""));
            let is_wanted = coding.trim().eq_ignore_ascii_case(wanted);
            is_wanted.then(|| thousandths(parameters))
        })
    };
    weight("gzip").or_else(|| weight("*")).is_some_and(|weight| weight > 0)
}
