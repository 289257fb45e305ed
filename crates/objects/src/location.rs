//! URLs of object stores.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};
use std::str::FromStr;

use url::Url;

use crate::Error;

/// Fragments of the parameter names with which other tools pass secrets.
const SECRET_NAMES: [&str; 6] = ["secret", "key", "token", "password", "sig", "credential"];

/// A prefix in a bucket, or a directory: `s3://BUCKET/PREFIX`, `gs://BUCKET/PREFIX`, `az://CONTAINER/PREFIX` or
/// `file:///DIRECTORY`. It contains no secrets, so it may be logged.
#[derive(Clone, PartialEq, Eq)]
pub struct Location {
    /// The canonical URL, which parses to an equal location.
    url: String,
    pub(crate) target: Target,
}

#[derive(Clone, PartialEq, Eq)]
pub(crate) enum Target {
    Directory(PathBuf),
    Bucket(BucketAddress),
}

#[derive(Clone, PartialEq, Eq)]
pub(crate) struct BucketAddress {
    pub provider: Provider,
    pub name: String,
    pub prefix: object_store::path::Path,
    parameters: BTreeMap<&'static str, String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Provider {
    S3,
    Google,
    Azure,
}

impl Location {
    /// Returns whether `text` starts with one of the four schemes. The rest of it is not validated.
    pub fn is_url(text: &str) -> bool {
        text.split_once("://").is_some_and(|(scheme, _)| {
            let scheme = scheme.to_ascii_lowercase();
            scheme == "file" || Provider::from_scheme(&scheme).is_some()
        })
    }

    /// Returns the location of a directory, which need not exist. A relative path starts at the working directory.
    pub fn directory(path: &Path) -> Result<Location, Error> {
        let unusable = || invalid(format!("{path:?} is not a usable directory path"));
        let path: PathBuf = std::path::absolute(path)
            .map_err(|_| unusable())?
            .components()
            .collect();
        Ok(Location {
            url: Url::from_file_path(&path).map_err(|()| unusable())?.into(),
            target: Target::Directory(path),
        })
    }

    /// Returns the path, unless the location is a bucket.
    #[must_use]
    pub fn path(&self) -> Option<&Path> {
        match &self.target {
            Target::Directory(path) => Some(path),
            Target::Bucket(_) => None,
        }
    }

    fn bucket(provider: Provider, url: &Url) -> Result<Location, Error> {
        let parameters = parameters(provider, url)?;
        let name = url.host_str().unwrap_or_default();
        if !is_name(name) || url.port().is_some() {
            return Err(invalid(
                "the scheme must be followed by a bucket name, as in s3://BUCKET/PREFIX. To name a server, add \
                 ?endpoint=https://HOST:PORT",
            ));
        }
        let prefix = object_store::path::Path::from_url_path(url.path())
            .map_err(|_| invalid("the prefix contains an empty segment or a control character"))?;
        let mut text = format!("{}://{name}{}", url.scheme(), url.path().trim_end_matches('/'));
        for (position, (name, value)) in parameters.iter().enumerate() {
            text += &format!("{}{name}={value}", if position == 0 { '?' } else { '&' });
        }
        Ok(Location {
            url: text,
            target: Target::Bucket(BucketAddress {
                provider,
                name: name.to_owned(),
                prefix,
                parameters,
            }),
        })
    }
}

impl FromStr for Location {
    type Err = Error;

    fn from_str(text: &str) -> Result<Location, Error> {
        let Some((scheme, rest)) = text.split_once("://").filter(|_| Location::is_url(text)) else {
            return Err(invalid("it must start with s3://, gs://, az:// or file://"));
        };
        let provider = Provider::from_scheme(&scheme.to_ascii_lowercase());
        // Secret keys contain slashes, so a URL parser would not always find the user information.
        if rest.contains('@') && (provider.is_some() || !rest.starts_with('/')) {
            return Err(Error::SecretInUrl);
        }
        let url = Url::parse(text).map_err(|error| invalid(error.to_string()))?;
        if url.fragment().is_some() {
            return Err(invalid("it contains #. Write that character as %23"));
        }
        match provider {
            Some(provider) => Location::bucket(provider, &url),
            None if url.query().is_some() => Err(invalid("file:// accepts no parameters")),
            None => match url.to_file_path() {
                Ok(path) if !rest.is_empty() => Location::directory(&path),
                _ => Err(invalid(
                    "file:// requires an absolute path, as in file:///var/backups/seachange",
                )),
            },
        }
    }
}

impl fmt::Display for Location {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.pad(&self.url)
    }
}

impl fmt::Debug for Location {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_tuple("Location").field(&self.url).finish()
    }
}

impl BucketAddress {
    pub fn parameter(&self, name: &str) -> Option<&str> {
        self.parameters.get(name).map(String::as_str)
    }
}

impl Provider {
    fn from_scheme(scheme: &str) -> Option<Provider> {
        match scheme {
            "s3" => Some(Provider::S3),
            "gs" => Some(Provider::Google),
            "az" => Some(Provider::Azure),
            _ => None,
        }
    }

    fn parameters(self) -> &'static [&'static str] {
        match self {
            Provider::S3 => &["endpoint", "region", "addressing", "profile"],
            Provider::Google => &["endpoint"],
            Provider::Azure => &["endpoint", "account"],
        }
    }
}

/// Validates the query. No accepted value needs percent-encoding.
fn parameters(provider: Provider, url: &Url) -> Result<BTreeMap<&'static str, String>, Error> {
    let is_secret = |name: &str| SECRET_NAMES.iter().any(|part| name.to_lowercase().contains(part));
    if url
        .query_pairs()
        .any(|(name, value)| is_secret(&name) || value.contains('@'))
    {
        return Err(Error::SecretInUrl);
    }
    let known = provider.parameters();
    let mut parameters = BTreeMap::new();
    for (name, value) in url.query_pairs() {
        let Some(&name) = known.iter().find(|known| **known == name) else {
            let (scheme, known) = (url.scheme(), known.join(", "));
            return Err(invalid(format!("unknown parameter. {scheme}:// accepts: {known}")));
        };
        let (is_valid, expected) = match name {
            "endpoint" => (is_endpoint(&value), "a URL such as https://HOST:PORT"),
            "addressing" => (value == "path" || value == "virtual", "path or virtual"),
            _ => (is_name(&value), "a name of letters, digits, '.', '-' and '_'"),
        };
        if !is_valid {
            return Err(invalid(format!("{name} must be {expected}")));
        }
        if parameters
            .insert(name, value.trim_end_matches('/').to_owned())
            .is_some()
        {
            return Err(invalid(format!("{name} appears twice")));
        }
    }
    Ok(parameters)
}

/// Returns whether `text` can be part of a host name or path without escaping.
pub(crate) fn is_name(text: &str) -> bool {
    text.starts_with(|c: char| c.is_ascii_alphanumeric())
        && text.chars().all(|c| c.is_ascii_alphanumeric() || ".-_".contains(c))
}

/// Returns whether `text` is an HTTP or HTTPS URL without user information, query or fragment.
pub(crate) fn is_endpoint(text: &str) -> bool {
    (text.starts_with("http://") || text.starts_with("https://"))
        && text.chars().all(|c| c.is_ascii_alphanumeric() || ".-_:/[]".contains(c))
        && Url::parse(text).is_ok()
}

fn invalid(problem: impl Into<String>) -> Error {
    Error::InvalidUrl(problem.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn canonical_url_parses_to_equal_location() {
        for (text, canonical) in [
            ("s3://bucket", "s3://bucket"),
            ("S3://bucket/a/b/", "s3://bucket/a/b"),
            ("gs://bucket/a b", "gs://bucket/a%20b"),
            ("az://container/?account=main", "az://container?account=main"),
            (
                "s3://b/p?region=auto&endpoint=http%3A%2F%2F[::1]:9000/",
                "s3://b/p?endpoint=http://[::1]:9000&region=auto",
            ),
            ("file:///backups/a%23b@c/", "file:///backups/a%23b@c"),
        ] {
            let location: Location = text.parse().unwrap();
            assert_eq!(location.to_string(), canonical);
            assert_eq!(canonical.parse::<Location>().unwrap(), location);
        }
    }

    #[test]
    fn malformed_urls_are_rejected() {
        for text in [
            "/backups",
            "https://host/bucket",
            "s3://",
            "s3:///prefix",
            "s3://host:9000/bucket",
            "s3://bucket/a//b",
            "s3://bucket/a#b",
            "s3://bucket?regoin=x",
            "s3://bucket?region=",
            "s3://bucket?region=a&region=b",
            "s3://bucket?endpoint=host:9000",
            "s3://bucket?addressing=dns",
            "gs://bucket?region=x",
            "file://",
            "file://relative/directory",
            "file:///backups?region=x",
        ] {
            assert!(matches!(text.parse::<Location>(), Err(Error::InvalidUrl(_))), "{text}");
        }
    }

    #[test]
    fn secrets_are_rejected() {
        for text in [
            "s3://id:hunter2@bucket",
            "s3://id:hun/ter2@bucket",
            "s3://bucket?secret_access_key=hunter2",
            "s3://bucket?endpoint=https://id:hunter2%40host",
            "az://container?sv=2024&sig=hunter2",
        ] {
            assert!(matches!(text.parse::<Location>(), Err(Error::SecretInUrl)), "{text}");
        }
    }

    #[test]
    fn relative_directory_becomes_absolute() {
        let location = Location::directory(Path::new("a b?")).unwrap();
        assert!(location.target == Target::Directory(std::env::current_dir().unwrap().join("a b?")));
        assert_eq!(location.to_string().parse::<Location>().unwrap(), location);
    }

    #[test]
    fn only_storage_schemes_are_urls() {
        assert!(Location::is_url("gs://") && Location::is_url("FILE:///a"));
        assert!(!Location::is_url("https://node:7000") && !Location::is_url("backups/s3://a"));
    }
}
