//! A store in a bucket of S3, Google Cloud Storage or Azure Blob Storage.

mod client;
mod download;
mod listing;
mod request;
mod retry;
mod settings;
mod upload;
mod variables;

use std::collections::BTreeMap;
use std::sync::Arc;

use environment::objects::{Download, ObjectError, ObjectStore, Operation, Upload};
use object_store::list::PaginatedListOptions;
use object_store::path::Path;
use object_store::{ObjectStoreExt, PutPayload};

pub use request::is_denial;
pub use retry::Retry;

use crate::location::BucketAddress;
use crate::reload::Cached;
use crate::runtime::blocking;
use crate::{Access, Error, key};
use client::Client;
use download::BucketDownload;
use request::{RESPONSE_TIMEOUT, send, send_for_object, upload_timeout};
use settings::Settings;
use upload::BucketUpload;
use variables::Variables;

pub(crate) struct Bucket {
    connector: Arc<Connector>,
    /// The start of every object's name in the bucket. It is empty or ends with `/`.
    prefix: String,
    retry: Retry,
}

/// Provides a client for the current credentials.
struct Connector {
    address: BucketAddress,
    access: Access,
    client: Cached<Settings, Client>,
}

impl Connector {
    /// Blocks on the disk.
    fn client(&self) -> Result<Client, Error> {
        let profile = self.address.parameter("profile");
        let variables = match &self.access.credentials_file {
            Some(path) => Variables::from_file(path, profile)?,
            None if profile.is_some() => {
                let problem = "the URL selects a profile, but no credentials file is configured";
                return Err(Error::InvalidSetting(problem.to_owned()));
            }
            None => Variables::from_environment(),
        };
        let settings = Settings::resolve(&self.address, &variables, self.access.instance_credentials)?;
        self.client
            .get(settings, |settings| client::build(&self.address, settings))
    }
}

impl Bucket {
    pub fn open(address: &BucketAddress, access: &Access, retry: Retry) -> Result<Bucket, Error> {
        let connector = Connector {
            address: address.clone(),
            access: access.clone(),
            client: Cached::new(),
        };
        connector.client()?;
        Ok(Bucket {
            retry,
            connector: Arc::new(connector),
            prefix: address
                .prefix
                .parts()
                .map(|part| format!("{}/", part.as_ref()))
                .collect(),
        })
    }

    async fn client(&self) -> Result<Client, ObjectError> {
        let connector = Arc::clone(&self.connector);
        blocking(move || Ok(connector.client()?)).await
    }

    /// Returns the size of each object below `directory` whose key is greater than `after`.
    async fn objects(&self, directory: &str, after: &str) -> Result<BTreeMap<String, u64>, ObjectError> {
        let start = key::prefix(directory)?;
        let (prefix, client) = (format!("{}{start}", self.prefix), self.client().await?);
        let prefix = Some(prefix.as_str()).filter(|prefix| !prefix.is_empty());
        let mut options = PaginatedListOptions {
            offset: safe_offset(&start, after).map(|offset| format!("{}{offset}", self.prefix)),
            ..PaginatedListOptions::default()
        };
        let mut found = BTreeMap::new();
        loop {
            let attempts = match options.page_token {
                None => self.retry.of_request(),
                Some(_) => self.retry.of_transfer(),
            };
            let page = attempts
                .run(|| send(RESPONSE_TIMEOUT, client.list_paginated(prefix, options.clone())))
                .await?;
            for object in page.result.objects {
                let key = object.location.as_ref().strip_prefix(&self.prefix);
                if let Some(key) = key.filter(|key| key.starts_with(&start) && *key > after) {
                    found.insert(key.to_owned(), object.size);
                }
            }
            let Some(token) = page.page_token.filter(|token| !token.is_empty()) else {
                return Ok(found);
            };
            if options.page_token.replace(token.clone()) == Some(token) {
                let problem = "the listing does not advance: the server has repeated its continuation token";
                return Err(ObjectError::Unavailable(problem.to_owned()));
            }
        }
    }

    fn path(&self, relative: &str) -> Result<Path, ObjectError> {
        Path::parse(format!("{}{relative}", self.prefix)).map_err(|error| ObjectError::Unavailable(error.to_string()))
    }
}

/// Returns a key that precedes `after` in the directory `start`, from which a listing may begin to save requests.
///
/// Servers that store a directory tree, such as SeaweedFS, omit keys if the offset is outside the directory, names a
/// subdirectory, or has a character that sorts before `/`.
fn safe_offset<'a>(start: &str, after: &'a str) -> Option<&'a str> {
    let name = after.strip_prefix(start)?;
    let plain = name.bytes().take_while(u8::is_ascii_alphanumeric).count();
    (plain > 1).then(|| &after[..start.len() + plain - 1])
}

impl ObjectStore for Bucket {
    fn put<'a>(&'a self, key: &'a str, bytes: Vec<u8>) -> Operation<'a, ()> {
        Box::pin(async move {
            let (path, client) = (self.path(key::check(key)?)?, self.client().await?);
            let (limit, object) = (upload_timeout(bytes.len()), PutPayload::from(bytes));
            self.retry
                .of_request()
                .run(|| send(limit, client.put(&path, object.clone())))
                .await?;
            Ok(())
        })
    }

    fn upload<'a>(&'a self, key: &'a str, size_hint: u64) -> Operation<'a, Box<dyn Upload>> {
        Box::pin(async move {
            let (path, client) = (self.path(key::check(key)?)?, self.client().await?);
            Ok(Box::new(BucketUpload::new(client, path, size_hint, self.retry)) as Box<dyn Upload>)
        })
    }

    fn download<'a>(&'a self, key: &'a str) -> Operation<'a, Box<dyn Download>> {
        Box::pin(async move {
            let (path, client) = (self.path(key::check(key)?)?, self.client().await?);
            Ok(Box::new(BucketDownload::start(client, path, self.retry).await?) as Box<dyn Download>)
        })
    }

    fn list<'a>(&'a self, directory: &'a str, after: Option<&'a str>) -> Operation<'a, Vec<String>> {
        Box::pin(async move {
            Ok(self
                .objects(directory, after.unwrap_or_default())
                .await?
                .into_keys()
                .collect())
        })
    }

    fn sizes<'a>(&'a self, directory: &'a str) -> Operation<'a, Vec<(String, u64)>> {
        Box::pin(async move { Ok(self.objects(directory, "").await?.into_iter().collect()) })
    }

    fn directories<'a>(&'a self, directory: &'a str) -> Operation<'a, Vec<String>> {
        Box::pin(async move {
            let (path, client) = (self.path(&key::prefix(directory)?)?, self.client().await?);
            let listing = self
                .retry
                .of_request()
                .run(|| send(RESPONSE_TIMEOUT, client.list_with_delimiter(Some(&path))))
                .await?;
            let names = listing.common_prefixes.iter().filter_map(Path::filename);
            let mut names: Vec<String> = names.map(str::to_owned).collect();
            names.sort_unstable();
            Ok(names)
        })
    }

    fn delete<'a>(&'a self, key: &'a str) -> Operation<'a, ()> {
        Box::pin(async move {
            let (path, client) = (self.path(key::check(key)?)?, self.client().await?);
            match self
                .retry
                .of_request()
                .run(|| send_for_object(client.delete(&path)))
                .await
            {
                Err(ObjectError::NotFound) => Ok(()),
                result => result,
            }
        })
    }
}
