use serde::{Deserialize, Serialize};

use crate::wire::v1::{ApplicationInfo, ChangeRecord, Status};

/// One record of `GET /v1/watch`: a line of NDJSON, or the data of one server-sent event.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(try_from = "WatchLine")]
pub struct WatchRecord {
    /// The node's applied index when it observed this state. Send it as `Last-Event-ID` to resume.
    pub index: u64,
    /// The current state of the object that changed.
    #[serde(flatten)]
    pub watched: Watched,
}

/// The members of every kind of [`WatchRecord`]. Serde buffers a flattened or tagged value under one nesting limit, which a schema
/// that 0.2.0 stored can exceed. A plain struct is not buffered.
#[derive(Deserialize)]
struct WatchLine {
    index: u64,
    kind: String,
    status: Option<Box<Status>>,
    change: Option<Box<ChangeRecord>>,
    application: Option<Box<ApplicationInfo>>,
}

impl TryFrom<WatchLine> for WatchRecord {
    type Error = String;

    fn try_from(line: WatchLine) -> Result<Self, String> {
        let watched = match line.kind.as_str() {
            "status" => line.status.map(|status| Watched::Status { status }),
            "change" => line.change.map(|change| Watched::Change { change }),
            "application" => line.application.map(|application| Watched::Application { application }),
            kind => return Err(format!("unknown kind `{kind}`")),
        };
        Ok(WatchRecord {
            index: line.index,
            watched: watched.ok_or_else(|| format!("missing field `{}`", line.kind))?,
        })
    }
}

/// An object that can be watched. In JSON, the `kind` field identifies the variant.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum Watched {
    /// The node's role, term, leader, members or level changed, or the node parked or resumed.
    Status {
        /// The status, as returned by `GET /v1/status`.
        status: Box<Status>,
    },
    /// A change's stage, readiness, blockers or history has changed.
    Change {
        /// The change, as returned by `GET /v1/changes/{change}`.
        change: Box<ChangeRecord>,
    },
    /// An application was installed, switched or reverted, or has a change in progress.
    Application {
        /// The application, as returned by `GET /v1/apps/{app}`.
        application: Box<ApplicationInfo>,
    },
}

impl Watched {
    /// Returns the value of the `kind` field in the API.
    #[must_use]
    pub fn kind(&self) -> &'static str {
        match self {
            Watched::Status { .. } => "status",
            Watched::Change { .. } => "change",
            Watched::Application { .. } => "application",
        }
    }
}
