use serde::{Deserialize, Serialize};

use crate::wire::v1::{MigrationPlan, MigrationTableSpec};

/// The fields of a [`MigrationPlan`] that release 0.2.0 has.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct MigrationRequest {
    /// The HTTP addresses of the source cluster's nodes. If empty, a client sends the rows with `POST
    /// /v1/migrations/{migration}/rows`.
    pub from: Vec<String>,
    /// The application, which must exist in both clusters.
    pub application: String,
    /// The tables to copy, in order. If empty, the whole application is copied.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub tables: Vec<MigrationTableSpec>,
    /// After the initial copy, continue to replicate the source's writes until the migration is stopped.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub follow: bool,
    /// Whether to copy the application's streams as well, preserving offsets. By default, streams are copied if
    /// all tables are followed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub events: Option<bool>,
    /// The rate limit, in rows per second.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rows_per_second: Option<u64>,
    /// The time limit for the initial copy, in milliseconds, after which the migration is stopped. By default,
    /// there is no limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub within_ms: Option<u64>,
}

impl From<MigrationRequest> for MigrationPlan {
    fn from(request: MigrationRequest) -> Self {
        MigrationPlan {
            from: request.from,
            application: request.application,
            tables: request.tables,
            follow: request.follow,
            events: request.events,
            rows_per_second: request.rows_per_second,
            within_ms: request.within_ms,
            ..MigrationPlan::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plain_request_keeps_its_released_form() {
        let released = MigrationRequest {
            from: vec!["blue:1".into()],
            application: "ledger".into(),
            follow: true,
            events: Some(false),
            rows_per_second: Some(2),
            within_ms: Some(3),
            ..MigrationRequest::default()
        };
        let text = serde_json::to_string(&MigrationPlan::from(released.clone())).unwrap();
        assert_eq!(text, serde_json::to_string(&released).unwrap());
    }

    #[test]
    fn unknown_field_is_rejected_with_alternatives() {
        let body = |field: &str| format!(r#"{{"from":[],"application":"ledger","{field}":true}}"#);
        assert!(serde_json::from_str::<MigrationRequest>(&body("overwrite")).is_err());
        assert!(serde_json::from_str::<MigrationPlan>(&body("overwrite")).is_ok());
        let error = serde_json::from_str::<MigrationPlan>(&body("folow")).unwrap_err();
        let error = error.to_string();
        assert!(
            ["folow", "follow", "overwrite"].iter().all(|name| error.contains(name)),
            "{error}"
        );
    }
}
