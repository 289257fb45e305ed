//! Checks the layout of a table's feed on nodes up to release 0.4.0, which ignore the client's version in feeds.

use serde::de::DeserializeOwned;

use crate::Error;
use crate::http::{Http, HttpRequest, escape};
use crate::wire::{ApplicationInfo, Code, InternalCommands, MoveSpec, Rows, VersionInfo};

pub(crate) const VERSION_HEADER: &str = "seachange-app-version";

/// A table, as the client's version of its application declares it.
#[derive(Debug)]
pub(crate) struct Layout {
    pub application: String,
    pub table: String,
    pub version: u32,
}

impl Layout {
    /// Returns the shape that the feed's documents must have, or `None` if the cluster does not know it. Fails if the feed
    /// follows another layout's table.
    pub async fn expected_shape(&self, http: &Http) -> Result<Option<u16>, Error> {
        // Release 0.4.0 knows whether the layout still exists.
        let path = format!(
            "/v1/apps/{}/tables/{}/rows?limit=1",
            escape(&self.application),
            escape(&self.table)
        );
        let _: Rows = http
            .call(HttpRequest::get(path).header(VERSION_HEADER, self.version.to_string()))
            .await?;
        let Some((own, active)) = self.load_version(http, self.version).await? else {
            return Ok(None);
        };
        let Some(table) = own.manifest.tables.iter().find(|table| table.name == self.table) else {
            return Ok(None);
        };
        if active > self.version && self.is_replaced(http, active).await? {
            return Err(self.unavailable());
        }
        Ok(Some(table.shape))
    }

    pub fn unavailable(&self) -> Error {
        let detail = format!(
            "the layout that {:?} has in version {} is not available, because the node runs a release that does not \
             convert feeds: update the client to the active version, or upgrade the node",
            self.table, self.version
        );
        Error::problem(Code::UnknownTable, detail)
    }

    /// Returns whether a move or a step of a later version fills the table.
    async fn is_replaced(&self, http: &Http, active: u32) -> Result<bool, Error> {
        let is_later = |since: Option<u32>| since.unwrap_or(active) > self.version;
        let moves = self.load_version(http, active).await?.map(|(version, _)| version.moves);
        // A move of some fields also replaces its source.
        let fills = |spec: &MoveSpec| spec.to == self.table || (spec.from == self.table && !spec.fields.is_empty());
        if moves.iter().flatten().any(|spec| fills(spec) && is_later(spec.since)) {
            return Ok(true);
        }
        let declared: InternalCommands = self.describe(http, "/internal-commands").await?.unwrap_or_default();
        let mut steps = declared.steps.get(&active).into_iter().flatten();
        Ok(steps
            .any(|step| step.to.contains_key(&self.table) && is_later(declared.applied_steps.get(&step.name).copied())))
    }

    /// Returns a version, and the number of the active one.
    async fn load_version(&self, http: &Http, number: u32) -> Result<Option<(VersionInfo, u32)>, Error> {
        let application: Option<ApplicationInfo> = self.describe(http, &format!("?version={number}")).await?;
        Ok(application.and_then(|application| {
            let mut versions = application.versions.into_iter();
            versions
                .find(|version| version.manifest.version == number)
                .zip(application.in_force)
        }))
    }

    async fn describe<T: DeserializeOwned>(&self, http: &Http, suffix: &str) -> Result<Option<T>, Error> {
        match http
            .get_json(&format!("/v1/apps/{}{suffix}", escape(&self.application)))
            .await
        {
            Err(error) if error.code() == Code::NotFound => Ok(None),
            result => result.map(Some),
        }
    }
}
