//! Reads for the clients of another application version.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use environment::Environment;
use machine::{Catalog, Cluster, Consistency, EXPIRY, ExpectedLayout, Read, ReadResponse, Requester, Version};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::Api;
use crate::codes::ApiError;
use crate::principal::principal_of;

/// This is a header because released nodes reject unknown query parameters on these routes.
pub(crate) const VERSION_HEADER: &str = "seachange-app-version";
/// The number of readers that a node records for each application. The least recent one is replaced.
const READERS_MAX: usize = 256;

/// The application version that a client was built for, if it has named one.
#[derive(Default)]
pub(crate) struct ClientVersion(Option<(Version, Requester)>);

impl<S: Send + Sync> FromRequestParts<S> for ClientVersion {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, ApiError> {
        let Some(value) = parts.headers.get(VERSION_HEADER) else {
            return Ok(ClientVersion(None));
        };
        let version = value.to_str().ok().and_then(|it| it.parse().ok());
        let version =
            version.ok_or_else(|| ApiError::malformed("the header Seachange-App-Version must be a version number"))?;
        Ok(ClientVersion(Some((Version(version), principal_of(&parts.headers)))))
    }
}

impl utoipa::IntoParams for ClientVersion {
    fn into_params(
        _: impl Fn() -> Option<utoipa::openapi::path::ParameterIn>,
    ) -> Vec<utoipa::openapi::path::Parameter> {
        use utoipa::openapi::path::{ParameterBuilder, ParameterIn};
        let description = "The application version whose layout the client expects. The default is the active version.";
        let parameter = ParameterBuilder::new()
            .name("Seachange-App-Version")
            .parameter_in(ParameterIn::Header);
        let parameter = parameter
            .required(utoipa::openapi::Required::False)
            .description(Some(description));
        vec![parameter.schema(Some(<u32 as utoipa::PartialSchema>::schema())).build()]
    }
}

impl ClientVersion {
    /// Splits the `TABLE@VERSION` of the binary protocol, whose frames have no field for a version.
    pub fn split<'t>(table: &'t str, principal: &Requester) -> (&'t str, ClientVersion) {
        match table
            .split_once('@')
            .and_then(|(name, version)| Some((name, version.parse().ok()?)))
        {
            Some((name, version)) => (name, ClientVersion(Some((Version(version), principal.clone())))),
            None => (table, ClientVersion(None)),
        }
    }

    pub fn version(&self) -> Option<Version> {
        self.0.as_ref().map(|(version, _)| *version)
    }

    /// Performs a read of a table in the client's layout.
    pub async fn read(&self, api: &Api, read: Read, consistency: Consistency) -> Result<ReadResponse, ApiError> {
        let (
            Some(_),
            Read::Get { application, table, .. }
            | Read::Scan { application, table, .. }
            | Read::Feed { application, table, .. },
        ) = (&self.0, &read)
        else {
            return api.read(read, consistency).await;
        };
        let response = api.read(self.in_layout(read.clone()), consistency).await?;
        self.record(
            &api.layout_readers,
            &*api.cluster,
            (application, table),
            &api.environment,
        );
        Ok(response)
    }

    pub fn in_layout(&self, read: Read) -> Read {
        let Some((version, principal)) = &self.0 else {
            return read;
        };
        let layout = ExpectedLayout {
            version: *version,
            caller: principal.caller.clone(),
        };
        Read::InLayout {
            read: Box::new(read),
            layout,
        }
    }

    /// Records a successful read if the client is older than an open change.
    pub fn record(
        &self,
        readers: &Readers,
        cluster: &dyn Cluster,
        (application, table): (&str, &str),
        environment: &Environment,
    ) {
        let Some((version, principal)) = &self.0 else {
            return;
        };
        let catalog = cluster.catalog();
        if let Some((.., upgrade)) = catalog.open_changes(application).next_back()
            && Some(*version) <= upgrade.from
        {
            let host = principal
                .from
                .parse()
                .map_or_else(|_| principal.from.clone(), |it: SocketAddr| it.ip().to_string());
            let reader = LayoutReader {
                principal: principal.name().to_owned(),
                host,
                version: version.0,
                table: table.strip_prefix(EXPIRY).unwrap_or(table).to_owned(),
            };
            readers.record(&catalog, application, reader, environment.clock.wall_ms());
        }
    }
}

/// A client that reads the layout of an earlier version.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, utoipa::ToSchema)]
pub(crate) struct LayoutReader {
    /// The client's principal.
    pub principal: String,
    /// The client's IP address.
    pub host: String,
    /// The version that the client names.
    pub version: u32,
    /// The table, or `TABLE/INDEX`.
    pub table: String,
}

/// The time of each reader's last read on this node.
#[derive(Default)]
pub(crate) struct Readers(Mutex<BTreeMap<String, BTreeMap<LayoutReader, u64>>>);

impl Readers {
    pub fn of(&self, application: &str) -> BTreeMap<LayoutReader, u64> {
        self.0.lock().get(application).cloned().unwrap_or_default()
    }

    fn record(&self, catalog: &Catalog, application: &str, reader: LayoutReader, now_ms: u64) {
        let mut all = self.0.lock();
        all.retain(|name, _| catalog.applications.contains_key(name));
        let readers = all.entry(application.to_owned()).or_default();
        readers.insert(reader, now_ms);
        if readers.len() > READERS_MAX
            && let Some((oldest, _)) = readers.iter().min_by_key(|(_, time)| **time)
        {
            let oldest = oldest.clone();
            readers.remove(&oldest);
        }
    }
}
