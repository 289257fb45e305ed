//! Reads the endpoints that applications may call from the file that `--endpoints-file` names.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use credentials::{ExternalUrl, HeaderFile, Watched, external_network};
use environment::Environment;
use machine::manifest::is_name;
use node::calls::{Endpoint, EndpointMap, Endpoints, SecretHeaders};
use serde::Deserialize;

const CONCURRENCY_DEFAULT: u64 = 32;
const CONCURRENCY: RangeInclusive<u64> = 1..=1024;
const TIMEOUT_MS_DEFAULT: u64 = 30_000;
const TIMEOUT_MS: RangeInclusive<u64> = 1..=600_000;

/// One table of the file.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Declaration {
    url: String,
    applications: BTreeSet<String>,
    headers_file: Option<PathBuf>,
    ca_file: Option<PathBuf>,
    #[serde(default)]
    allow_http: bool,
    concurrency: Option<u64>,
    timeout_ms: Option<u64>,
    #[serde(default)]
    retry_statuses: BTreeSet<u16>,
}

/// Reads the file and the files that it names, now and whenever it changes. `environment` must not use the node's certificate.
///
/// # Errors
/// Returns the first problem. The message never quotes a URL or a header, because both can contain secrets.
pub(super) fn open(path: Option<&Path>, environment: &Environment) -> Result<Endpoints, String> {
    let Some(path) = path else {
        return Ok(Endpoints::default());
    };
    let (file, network) = (path.to_owned(), environment.clone());
    let watched = Watched::open(
        &environment.clock,
        "the endpoints",
        [path.to_owned()],
        move |[bytes]| {
            let text = std::str::from_utf8(bytes).map_err(|_| "it is not UTF-8 text".to_owned());
            let endpoints = text.and_then(|text| parse(text, file.parent().unwrap_or(&file), &network));
            endpoints.map_err(|why| credentials::Error::File {
                path: file.clone(),
                why,
            })
        },
    );
    let watched = watched.map_err(|error| error.to_string())?;
    // A pipe can be read only once.
    let watched = if path.is_file() {
        watched
    } else {
        watched.with_interval(Duration::MAX)
    };
    let watched = Arc::new(watched);
    let checked = watched.clone();
    Ok(Endpoints {
        current: Arc::new(move || (watched.get().current)()),
        is_outdated: Arc::new(move || checked.is_outdated()),
    })
}

/// Parses the text of an endpoints file. The paths in it are relative to `directory`.
///
/// # Errors
/// Returns the first problem.
pub fn parse(text: &str, directory: &Path, environment: &Environment) -> Result<Endpoints, String> {
    let text = text.strip_prefix('\u{feff}').unwrap_or(text);
    let declarations: BTreeMap<String, Declaration> = toml::from_str(text).map_err(|error| {
        // The error's own format quotes the line, and a type error quotes the value.
        let before = error.span().and_then(|span| text.get(..span.start)).unwrap_or_default();
        let message = error.message();
        let mistyped = message
            .rsplit_once(", expected ")
            .filter(|_| message.starts_with("invalid "));
        let message = mistyped.map_or(message.to_owned(), |(_, expected)| format!("expected {expected}"));
        format!("line {}: {message}", before.matches('\n').count() + 1)
    })?;
    let mut endpoints = BTreeMap::new();
    for (name, declaration) in declarations {
        if let Some(invalid) = declaration.applications.iter().chain([&name]).find(|it| !is_name(it)) {
            return Err(format!(
                "invalid name {invalid:?}: use 1 to 64 characters from a-z 0-9 - _, starting with a letter"
            ));
        }
        let endpoint = declaration.open(directory, environment);
        let endpoint = endpoint.map_err(|reason| format!("endpoint {name}: {reason}"))?;
        endpoints.insert(name, Arc::new(endpoint));
    }
    Ok(Endpoints::fixed(EndpointMap::new(endpoints)))
}

impl Declaration {
    fn open(self, directory: &Path, environment: &Environment) -> Result<Endpoint, String> {
        let url = self.url()?;
        if self.applications.is_empty() {
            return Err("`applications` must list at least one application".to_owned());
        }
        if self.retry_statuses.iter().any(|status| !(200..600).contains(status)) {
            return Err("`retry_statuses` must contain status codes from 200 to 599".to_owned());
        }
        let concurrency = within(
            "concurrency",
            self.concurrency.unwrap_or(CONCURRENCY_DEFAULT),
            CONCURRENCY,
        )?;
        let timeout_ms = within("timeout_ms", self.timeout_ms.unwrap_or(TIMEOUT_MS_DEFAULT), TIMEOUT_MS)?;
        let authorities = self.ca_file.map(|path| directory.join(path));
        let network = external_network(environment, &url, authorities.as_deref(), "the endpoint's ca_file");
        let headers = self
            .headers_file
            .map(|path| HeaderFile::open(environment, &directory.join(path)));
        let headers = headers.transpose().map_err(|error| error.to_string())?;
        Ok(Endpoint {
            network: network.map_err(|error| error.to_string())?,
            address: url.address,
            authority: url.authority,
            path: url.target,
            headers: headers.map(|file| Arc::new(move || file.headers()) as SecretHeaders),
            applications: self.applications,
            concurrency: concurrency as usize,
            timeout: Duration::from_millis(timeout_ms),
            retry_statuses: self.retry_statuses,
        })
    }

    fn url(&self) -> Result<ExternalUrl, String> {
        let url: ExternalUrl = self.url.parse().map_err(|reason| format!("invalid `url`: {reason}"))?;
        let is_encoded = |byte: u8| byte.is_ascii_alphanumeric() || b"-._~!$&'()*+,;=:@/%".contains(&byte);
        if !url.target.bytes().all(is_encoded) {
            return Err("invalid `url`: its path must be percent-encoded, and it must not have a query".to_owned());
        }
        if !url.is_https && self.ca_file.is_some() {
            return Err("`ca_file` has no effect, because `url` does not use https".to_owned());
        }
        if !url.is_https && !url.is_loopback() && !self.allow_http {
            return Err(
                "`url` would send requests over the network without TLS: use https, or set `allow_http = true`"
                    .to_owned(),
            );
        }
        Ok(url)
    }
}

fn within(name: &str, value: u64, range: RangeInclusive<u64>) -> Result<u64, String> {
    let error = || format!("`{name}` must be between {} and {}", range.start(), range.end());
    range.contains(&value).then_some(value).ok_or_else(error)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn invalid_files_are_rejected_without_quoting_secrets() {
        let (environment, directory) = (environment::real::environment(), tempfile::tempdir().unwrap());
        let parse = |text: &str| parse(text, directory.path(), &environment).map(|it| (it.current)().len());
        let table = |url: &str, rest: &str| format!("[a]\nurl = '{url}'\napplications = ['shop']\n{rest}");
        let local = "http://127.0.0.1:1/hunter2";
        assert_eq!(parse(&table(local, "")), Ok(1));
        // Parsing a URL makes no connection.
        assert_eq!(parse(&table("http://a.invalid", "allow_http = true")), Ok(1));
        for (text, expected) in [
            (table("http://a.invalid/hunter2", ""), "allow_http"),
            (table("http://me:hunter2@127.0.0.1/", ""), "password"),
            (table("http://127.0.0.1/?key=hunter2", ""), "query"),
            (table("file:///hunter2", ""), "https://"),
            (table(local, "concurrency = 0"), "concurrency"),
            (table(local, "timeout_ms = 'hunter2'"), "line 4"),
            (table(local, "headers = 'hunter2'"), "unknown field"),
            (table(local, "headers_file = 'missing'"), "missing"),
            (table(local, "ca_file = 'ca.pem'"), "https"),
            (format!("[a]\nurl = '{local}'"), "applications"),
            (format!("[a]\nurl = '{local}'\napplications = []"), "applications"),
            (format!("[a]\nurl = '{local}'\napplications = ['*']"), "invalid name"),
            (format!("[a]\nurl = {local}"), "line 2"),
            (format!("a = '{local}'"), "line 1"),
        ] {
            let error = parse(&text).unwrap_err();
            assert!(
                error.contains(expected) && !error.contains("hunter2"),
                "{text}: {error}"
            );
        }
    }
}
