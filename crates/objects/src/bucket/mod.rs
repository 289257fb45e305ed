//! A store in a bucket of S3, Google Cloud Storage or Azure Blob Storage.

mod client;
mod request;
mod settings;
mod upload;
mod variables;

use std::sync::Arc;

use bytes::Bytes;
use environment::objects::{Download, ObjectError, ObjectStore, Operation, Upload};
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use object_store::ObjectStoreExt;
use object_store::path::Path;

use crate::error::interrupted;
use crate::location::BucketAddress;
use crate::reload::Cached;
use crate::runtime::blocking;
use crate::{Access, Error, key};
use client::Client;
use request::{RESPONSE_TIMEOUT, send, send_for_object, upload_timeout};
use settings::Settings;
use upload::BucketUpload;
use variables::Variables;

pub(crate) struct Bucket {
    connector: Arc<Connector>,
    /// The start of every object's name in the bucket. It is empty or ends with `/`.
    prefix: String,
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
    pub fn open(address: &BucketAddress, access: &Access) -> Result<Bucket, Error> {
        let connector = Connector {
            address: address.clone(),
            access: access.clone(),
            client: Cached::new(),
        };
        connector.client()?;
        Ok(Bucket {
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
            send(upload_timeout(bytes.len()), client.put(&path, bytes.into())).await?;
            Ok(())
        })
    }

    fn upload<'a>(&'a self, key: &'a str, size_hint: u64) -> Operation<'a, Box<dyn Upload>> {
        Box::pin(async move {
            let (path, client) = (self.path(key::check(key)?)?, self.client().await?);
            Ok(Box::new(BucketUpload::new(client, path, size_hint)) as Box<dyn Upload>)
        })
    }

    fn download<'a>(&'a self, key: &'a str) -> Operation<'a, Box<dyn Download>> {
        Box::pin(async move {
            let (path, client) = (self.path(key::check(key)?)?, self.client().await?);
            let body = send_for_object(client.get(&path)).await?.into_stream();
            Ok(Box::new(BucketDownload(Some(body.fuse().boxed()))) as Box<dyn Download>)
        })
    }

    fn list<'a>(&'a self, directory: &'a str, after: Option<&'a str>) -> Operation<'a, Vec<String>> {
        Box::pin(async move {
            let (start, after) = (key::prefix(directory)?, after.unwrap_or_default());
            let (path, client) = (self.path(&start)?, self.client().await?);
            let mut objects = match safe_offset(&start, after) {
                Some(offset) => client.list_with_offset(Some(&path), &self.path(offset)?),
                None => client.list(Some(&path)),
            };
            let mut keys = Vec::new();
            while let Some(object) = send(RESPONSE_TIMEOUT, objects.try_next()).await? {
                let key = object.location.as_ref().strip_prefix(&self.prefix);
                keys.extend(
                    key.filter(|key| key.starts_with(&start) && *key > after)
                        .map(str::to_owned),
                );
            }
            keys.sort_unstable();
            Ok(keys)
        })
    }

    fn directories<'a>(&'a self, directory: &'a str) -> Operation<'a, Vec<String>> {
        Box::pin(async move {
            let (path, client) = (self.path(&key::prefix(directory)?)?, self.client().await?);
            let listing = send(RESPONSE_TIMEOUT, client.list_with_delimiter(Some(&path))).await?;
            let names = listing.common_prefixes.iter().filter_map(Path::filename);
            let mut names: Vec<String> = names.map(str::to_owned).collect();
            names.sort_unstable();
            Ok(names)
        })
    }

    fn delete<'a>(&'a self, key: &'a str) -> Operation<'a, ()> {
        Box::pin(async move {
            let (path, client) = (self.path(key::check(key)?)?, self.client().await?);
            match send_for_object(client.delete(&path)).await {
                Err(ObjectError::NotFound) => Ok(()),
                result => result,
            }
        })
    }
}

/// Holds `None` after a read that failed or was cancelled. The body would end there, as if it were complete.
struct BucketDownload(Option<BoxStream<'static, object_store::Result<Bytes>>>);

impl Download for BucketDownload {
    fn read(&mut self) -> Operation<'_, Option<Vec<u8>>> {
        Box::pin(async move {
            let mut body = self.0.take().ok_or_else(interrupted)?;
            let chunk = send(RESPONSE_TIMEOUT, body.try_next()).await?;
            self.0 = Some(body);
            Ok(chunk.map(Vec::from))
        })
    }
}
