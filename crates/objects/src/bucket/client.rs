//! Builds the `object_store` client of each provider. The builders never read the environment themselves.

use std::sync::Arc;
use std::time::Duration;

use object_store::aws::AmazonS3Builder;
use object_store::azure::MicrosoftAzureBuilder;
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::list::PaginatedListStore;
use object_store::multipart::MultipartStore;
use object_store::{BackoffConfig, ClientOptions, ObjectStore, RetryConfig};

use super::listing::CheckedListings;
use super::settings::{Credentials, Settings};
use crate::Error;
use crate::location::{BucketAddress, Provider};

/// A store in which the caller can repeat a single part of an upload, or a single page of a listing.
pub(super) trait Store: ObjectStore + MultipartStore + PaginatedListStore {}

impl<T: ObjectStore + MultipartStore + PaginatedListStore> Store for T {}

pub(super) type Client = Arc<dyn Store>;

pub(super) fn build(address: &BucketAddress, settings: &Settings) -> Result<Client, Error> {
    let client = match address.provider {
        Provider::S3 => s3(address, settings),
        Provider::Google => google(address, settings),
        Provider::Azure => azure(address, settings),
    };
    client.map_err(|error| {
        let message = super::request::describe(&error);
        // The JSON parser quotes the values that it rejects.
        Error::InvalidSetting(if message.contains("service account") {
            "the Google credentials are not the JSON key of a service account. Create one with `gcloud iam \
             service-accounts keys create`"
                .to_owned()
        } else {
            message
        })
    })
}

fn s3(address: &BucketAddress, settings: &Settings) -> object_store::Result<Client> {
    // A plain HTTP server with static keys must work on a machine that has no CA certificates.
    let needs_no_tls = is_plain_http(settings) && matches!(settings.credentials, Credentials::Explicit(_));
    let is_virtual = match address.parameter("addressing") {
        Some(style) => style == "virtual",
        // AWS's wildcard certificate does not match a bucket name that contains a dot.
        None => settings.endpoint.is_none() && !address.name.contains('.'),
    };
    let mut builder = AmazonS3Builder::new()
        .with_bucket_name(&address.name)
        .with_client_options(options(settings).with_no_system_certificates(needs_no_tls))
        .with_http_connector(CheckedListings)
        .with_retry(retry())
        .with_virtual_hosted_style_request(is_virtual)
        // Not every S3-compatible server implements DeleteObjects.
        .with_disable_bulk_delete(true);
    if let Some(region) = &settings.scope {
        builder = builder.with_region(region);
    }
    if let Some(endpoint) = &settings.endpoint {
        builder = builder.with_endpoint(if is_virtual {
            endpoint.replacen("://", &format!("://{}.", address.name), 1)
        } else {
            endpoint.clone()
        });
    }
    for (key, value) in configuration(settings) {
        builder = builder.with_config(key.parse()?, value);
    }
    Ok(Arc::new(builder.build()?))
}

fn google(address: &BucketAddress, settings: &Settings) -> object_store::Result<Client> {
    let mut builder = GoogleCloudStorageBuilder::new()
        .with_bucket_name(&address.name)
        .with_client_options(options(settings))
        .with_http_connector(CheckedListings)
        .with_retry(retry())
        .with_disable_bulk_delete(true);
    if let Some(endpoint) = &settings.endpoint {
        builder = builder.with_base_url(endpoint);
    }
    for (key, value) in configuration(settings) {
        builder = builder.with_config(key.parse()?, value);
    }
    Ok(Arc::new(builder.build()?))
}

fn azure(address: &BucketAddress, settings: &Settings) -> object_store::Result<Client> {
    let mut builder = MicrosoftAzureBuilder::new()
        .with_container_name(&address.name)
        .with_client_options(options(settings))
        .with_http_connector(CheckedListings)
        .with_retry(retry());
    if let Some(account) = &settings.scope {
        builder = builder.with_account(account);
    }
    if let Some(endpoint) = &settings.endpoint {
        builder = builder.with_endpoint(endpoint.clone());
    }
    for (key, value) in configuration(settings) {
        builder = builder.with_config(key.parse()?, value);
    }
    Ok(Arc::new(builder.build()?))
}

fn configuration(settings: &Settings) -> impl Iterator<Item = (String, &str)> {
    let (Credentials::Explicit(pairs) | Credentials::Instance(pairs)) = &settings.credentials;
    pairs
        .iter()
        .map(|(name, value)| (name.to_ascii_lowercase(), value.as_str()))
}

fn is_plain_http(settings: &Settings) -> bool {
    settings.endpoint.as_ref().is_some_and(|url| url.starts_with("http://"))
}

fn options(settings: &Settings) -> ClientOptions {
    ClientOptions::new()
        .with_allow_http(is_plain_http(settings))
        .with_connect_timeout(Duration::from_secs(5))
        // A fixed timeout cannot suit both a small and a large transfer. Each request gets its own from `request`.
        .with_timeout_disabled()
}

/// Returns a policy that hides a dropped connection or a single 503, and leaves longer outages to [`super::Retry`].
fn retry() -> RetryConfig {
    RetryConfig {
        backoff: BackoffConfig {
            init_backoff: Duration::from_millis(100),
            max_backoff: Duration::from_secs(1),
            base: 2.0,
        },
        max_retries: 3,
        // This period starts with the request, and an interrupted download is only resumed within it.
        retry_timeout: Duration::from_secs(24 * 60 * 60),
    }
}
