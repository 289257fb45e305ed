//! The request that starts a migration, in the form of release 0.2.0 and with the fields that were added since.

use serde::{Deserialize, Serialize};

use crate::wire::v1::{MappingSpec, MigrationTableSpec};

/// Declares a request that has the fields of release 0.2.0, followed by its own.
///
/// The released struct cannot gain fields, and embedding it with `#[serde(flatten)]` would change the API. Serde does not
/// support that together with `deny_unknown_fields`, and the OpenAPI schema would be an `allOf` whose released part
/// forbids the added fields.
macro_rules! migration_request {
    ($(#[$attribute:meta])* pub struct $name:ident { $($added:tt)* }) => {
        /// The request body of `POST /v1/migrations`, which starts copying rows from another cluster.
        #[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
        #[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
        #[serde(deny_unknown_fields)]
        $(#[$attribute])*
        pub struct $name {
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
            $($added)*
        }
    };
}

migration_request! {
    pub struct MigrationRequest {}
}

// Without the added fields, its JSON is that of a `MigrationRequest`, which 0.2.0 accepts.
migration_request! {
    #[cfg_attr(feature = "openapi", schema(as = MigrationRequest))]
    #[non_exhaustive]
    pub struct ExtendedMigrationRequest {
        /// A jq program like a table's `program`, for all tables except those that store files and earlier versions.
        /// Requires that `tables` is empty.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub program: Option<String>,
        /// The inverse of `program`, for reverting.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub undo: Option<String>,
        /// The filters, maps and lookups. Requires level 3 in both clusters.
        #[serde(default, skip_serializing_if = "MappingSpec::is_empty")]
        pub mapping: MappingSpec,
        /// The number of tables that are copied at the same time. Requires level 3 in both clusters.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub concurrency: Option<u64>,
        /// The maximum number of rows that are read and written at once. Requires level 3 in both clusters.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub page_size: Option<u64>,
        /// Whether source rows may replace rows that this cluster wrote or changed.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        pub overwrite: bool,
        /// Confirms that the source replaces the source of earlier migrations, although it has been restored or
        /// recovered since. Rows that the source lost are then deleted in this cluster. Requires level 3 in both
        /// clusters.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        pub accept_restored_source: bool,
    }
}

impl From<MigrationRequest> for ExtendedMigrationRequest {
    fn from(request: MigrationRequest) -> Self {
        ExtendedMigrationRequest {
            from: request.from,
            application: request.application,
            tables: request.tables,
            follow: request.follow,
            events: request.events,
            rows_per_second: request.rows_per_second,
            within_ms: request.within_ms,
            ..ExtendedMigrationRequest::default()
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
        let text = serde_json::to_string(&ExtendedMigrationRequest::from(released.clone())).unwrap();
        assert_eq!(text, serde_json::to_string(&released).unwrap());
    }

    #[test]
    fn unknown_field_is_rejected_with_alternatives() {
        let body = |field: &str| format!(r#"{{"from":[],"application":"ledger","{field}":true}}"#);
        assert!(serde_json::from_str::<MigrationRequest>(&body("overwrite")).is_err());
        assert!(serde_json::from_str::<ExtendedMigrationRequest>(&body("overwrite")).is_ok());
        let error = serde_json::from_str::<ExtendedMigrationRequest>(&body("folow")).unwrap_err();
        let error = error.to_string();
        assert!(
            ["folow", "follow", "overwrite"].iter().all(|name| error.contains(name)),
            "{error}"
        );
    }
}
