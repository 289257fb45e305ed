//! The table of all HTTP routes. Each line registers a route, declares the permission that it requires, and adds it to
//! the OpenAPI document. A handler without `#[utoipa::path]` does not compile here.

use axum::middleware::{from_fn, from_fn_with_state};
use axum::routing::{delete, get, patch, post, put};
use client::wire::{Consistency, Problem};
use machine::Right::{
    Administer, Backup, Change, Consume, Create, Follow, Manage, Operate, Query, Read, See, Send, Vouch,
};
use utoipa::OpenApi;

use super::openapi::{self, docs, errors};
use crate::apps::{
    batch, changes, commands, dry_run, internal_commands, modules, queries, removal, sessions, transform_package, usage,
};
use crate::cluster::{copies, entries, health, level, member_security, metrics, settings, snapshots, status, watch};
use crate::documents::collections::{self, APPLICATION as DOCUMENTS};
use crate::documents::listing;
use crate::http::headers;
use crate::http::problem::{no_such_method, no_such_path};
use crate::kafka::{group_routes, producer_ids, redirect, topic_routes};
use crate::migration::export;
use crate::migration::handover::{lineage, peers, reports, revert_dry_run, take_back};
use crate::migration::topics as topic_migrations;
use crate::migration::{handover, journals, migrations, progress, takeovers, withdraw};
use crate::routing::cutover_redirect;
use crate::security::audit::Operation;
use crate::security::route_permission::RoutePermission::{
    Audited, Command, DropCollection, Events, Ownership, Public, SetCollection, Step, To, With, Within, WriteDocuments,
};
use crate::security::route_permission::RouteTable;
use crate::security::{
    access, admission, allowed, authenticate, authorize, origin_check, revoked_certificates, roles, tls, tokens,
};
use crate::service::Api;
use crate::streams::{consumers, records};
use crate::tables::{conversion, indexes, table_feed, timers};
use crate::telemetry::routes;
use crate::{activity, apps, backup, blobs, calls, console, documents, members, streams, tables};

macro_rules! routes {
    ($($method:ident $path:literal => $module:ident::$handler:ident, $permission:expr;)*) => {
        /// The OpenAPI paths, collected from the handlers' attributes.
        #[derive(OpenApi)]
        #[openapi(paths($($module::$handler),*), components(schemas(Problem, Consistency)))]
        pub(crate) struct Described;

        fn table() -> axum::Router<Api> {
            axum::Router::new()$(.route($path, $method($module::$handler)))*
        }

        pub(crate) const TABLE: RouteTable = &[$((stringify!($method), $path, $permission)),*];
    };
}

routes! {
    get "/" => console::start, Public;
    get "/healthz" => status::alive, Public;
    get "/metrics" => metrics::metrics, To(See);
    get "/readyz" => status::ready, Public;
    get "/ui" => console::redirect, Public;
    get "/ui/" => console::page, Public;
    get "/ui/{file}" => console::file, Public;
    get "/v1/access" => access::show, To(See);
    put "/v1/access" => access::set, Audited(&To(Administer), Operation::SetAccess);
    get "/v1/access/allowed" => allowed::show, To(See);
    get "/v1/access/check" => access::check, To(Administer);
    post "/v1/access/recover" => access::recover, Ownership;
    get "/v1/access/refused" => access::refused, To(Administer);
    get "/v1/access/refused/members" => member_security::rejections, To(Administer);
    get "/v1/activity" => activity::show, To(See);
    get "/v1/admission" => admission::show, To(See);
    put "/v1/admission" => admission::set, To(Administer);
    put "/v1/admission/names/{name}" => admission::admit, To(Administer);
    delete "/v1/admission/names/{name}" => admission::withdraw, To(Administer);
    get "/v1/apps" => apps::list, To(See);
    get "/v1/apps/{app}" => apps::show, To(See);
    post "/v1/apps/{app}/blobs" => blobs::store, Within(Send, "{app}", "piece");
    get "/v1/apps/{app}/calls" => calls::list, Within(Read, "{app}", "calls");
    post "/v1/apps/{app}/calls/cancel" => calls::cancel, Audited(&With(Change, "{app}"), Operation::CancelCalls);
    post "/v1/apps/{app}/calls/retry" => calls::retry, Audited(&With(Change, "{app}"), Operation::RetryCalls);
    post "/v1/apps/{app}/commands" => batch::submit, With(Send, "{app}");
    post "/v1/apps/{app}/commands/{command}" => commands::submit, Command;
    post "/v1/apps/{app}/conversion" => conversion::control, Audited(&With(Change, "{app}"), Operation::ControlConversion);
    get "/v1/apps/{app}/internal-commands" => internal_commands::list, To(See);
    post "/v1/apps/{app}/purge" => removal::purge, Audited(&With(Change, "{app}"), Operation::PurgeApplication);
    post "/v1/apps/{app}/queries/{query}" => queries::run, Within(Query, "{app}", "{query}");
    post "/v1/apps/{app}/remove" => removal::remove, Audited(&With(Change, "{app}"), Operation::RemoveApplication);
    get "/v1/apps/{app}/timers" => timers::list, Within(Read, "{app}", "timers");
    get "/v1/apps/{app}/timers/failed" => timers::list_failed, Within(Read, "{app}", "timers");
    post "/v1/apps/{app}/timers/failed/cancel" => timers::cancel, Audited(&With(Change, "{app}"), Operation::CancelTimers);
    post "/v1/apps/{app}/timers/failed/retry" => timers::retry, Audited(&With(Change, "{app}"), Operation::RetryTimers);
    get "/v1/apps/{app}/usage" => usage::show, To(See);
    get "/v1/apps/{app}/tables" => tables::list, To(See);
    post "/v1/apps/{app}/tables/{table}/purge" => removal::purge_table, Audited(&With(Change, "{app}"), Operation::PurgeTable);
    delete "/v1/apps/{app}/tables/{table}/changes" => table_feed::switch_off, Audited(&With(Change, "{app}"), Operation::DisableFeed);
    get "/v1/apps/{app}/tables/{table}/changes" => table_feed::follow, Within(Read, "{app}", "{table}");
    put "/v1/apps/{app}/tables/{table}/changes" => table_feed::switch_on, Audited(&Within(Read, "{app}", "{table}"), Operation::EnableFeed);
    get "/v1/apps/{app}/tables/{table}/digest" => tables::digest, Within(Read, "{app}", "{table}");
    get "/v1/apps/{app}/tables/{table}/export" => export::rows, Within(Read, "{app}", "{table}");
    get "/v1/apps/{app}/tables/{table}/indexes/{index}/rows" => indexes::rows, Within(Read, "{app}", "{table}");
    get "/v1/apps/{app}/tables/{table}/rows" => tables::rows, Within(Read, "{app}", "{table}");
    get "/v1/apps/{app}/tables/{table}/rows/{key}" => tables::row, Within(Read, "{app}", "{table}");
    get "/v1/apps/{app}/tables/{table}/rows/{key}/blobs/{field}" => blobs::read_field, Within(Read, "{app}", "{table}");
    get "/v1/calls" => calls::summary, To(See);
    post "/v1/calls/pause" => calls::pause, Audited(&To(Operate), Operation::PauseCalls);
    post "/v1/calls/resume" => calls::resume, Audited(&To(Operate), Operation::ResumeCalls);
    get "/v1/changes" => changes::list, To(See);
    post "/v1/changes" => changes::plan, To(Change);
    get "/v1/changes/all" => changes::list_all, To(See);
    post "/v1/changes/dry-run" => dry_run::run, To(Change);
    get "/v1/changes/{change}" => changes::show, To(See);
    get "/v1/changes/{change}/watch" => changes::watch, To(See);
    post "/v1/changes/{change}/without" => changes::without, Audited(&Step, Operation::ProceedWithoutNodes);
    post "/v1/changes/{change}/{step}" => changes::step, Audited(&Step, Operation::TakeStep);
    get "/v1/collections" => collections::list, To(See);
    get "/v1/collections/{collection}" => collections::show, To(See);
    put "/v1/collections/{collection}" => collections::set, SetCollection;
    delete "/v1/collections/{collection}" => collections::drop_one, DropCollection;
    post "/v1/collections/{collection}/bulk" => documents::bulk, WriteDocuments;
    get "/v1/collections/{collection}/count" => listing::count, Within(Read, DOCUMENTS, "{collection}");
    get "/v1/collections/{collection}/documents" => listing::list, Within(Read, DOCUMENTS, "{collection}");
    post "/v1/collections/{collection}/documents" => documents::create, WriteDocuments;
    get "/v1/collections/{collection}/documents/{id}" => documents::get_one, Within(Read, DOCUMENTS, "{collection}");
    put "/v1/collections/{collection}/documents/{id}" => documents::put_one, WriteDocuments;
    patch "/v1/collections/{collection}/documents/{id}" => documents::patch_one, WriteDocuments;
    delete "/v1/collections/{collection}/documents/{id}" => documents::delete_one, WriteDocuments;
    get "/v1/collections/{collection}/documents/{id}/versions" => documents::versions, Within(Read, DOCUMENTS, "{collection}");
    get "/v1/consumers" => consumers::list, To(See);
    post "/v1/copies" => copies::begin, To(Backup);
    delete "/v1/copies/{copy}" => copies::end, To(Backup);
    get "/v1/copies/{copy}/log" => copies::entries, To(Backup);
    get "/v1/copies/{copy}/snapshots/{index}" => copies::snapshot, To(Backup);
    get "/v1/docs" => docs::page, Public;
    get "/v1/docs/{file}" => docs::file, Public;
    post "/v1/entries/{entry}/skip" => entries::skip, To(Operate);
    get "/v1/entries/skipped" => entries::skipped, To(See);
    get "/v1/errors" => errors::list, Public;
    get "/v1/errors/{code}" => errors::show, Public;
    get "/v1/groups" => group_routes::list, To(See);
    get "/v1/handover" => handover::show, To(See);
    post "/v1/handover" => handover::step, To(Operate);
    get "/v1/handover/brokers" => redirect::brokers, To(See);
    get "/v1/handover/carried" => handover::client_state, To(Operate);
    post "/v1/handover/forget" => lineage::forget, To(Operate);
    get "/v1/handover/lineage" => lineage::show, To(See);
    get "/v1/handover/peers" => peers::list, To(See);
    get "/v1/handover/peers/{cluster}" => peers::show, To(See);
    get "/v1/handover/peers/{cluster}/health" => peers::health, To(See);
    post "/v1/handover/producers" => producer_ids::allocate, To(Vouch);
    post "/v1/handover/reopen" => handover::reopen, To(Operate);
    post "/v1/handover/reports" => reports::exchange, To(Operate);
    post "/v1/handover/take-back" => take_back::plan, To(Vouch);
    post "/v1/handover/take-back/dry-run" => revert_dry_run::at_predecessor, To(Vouch);
    post "/v1/handover/topics" => topic_migrations::page, To(Operate);
    get "/v1/health" => health::show, To(See);
    get "/v1/journals" => journals::list, To(See);
    post "/v1/journals/{app}/pages" => journals::page, Within(Read, "{app}", "_journal");
    delete "/v1/journals/{app}/readers/{cluster}" => journals::remove_reader, To(Operate);
    put "/v1/journals/{app}/readers/{cluster}" => journals::add_reader, To(Operate);
    get "/v1/level" => level::show, To(See);
    post "/v1/level/hold" => level::hold, Audited(&To(Operate), Operation::HoldLevel);
    post "/v1/level/raise" => level::raise, Audited(&To(Operate), Operation::RaiseLevel);
    post "/v1/level/release" => level::release, Audited(&To(Operate), Operation::ReleaseLevel);
    get "/v1/members" => members::list, To(See);
    post "/v1/members" => members::change, Audited(&To(Operate), Operation::ChangeMembers);
    post "/v1/members/dry-run" => members::dry_run, To(Operate);
    post "/v1/members/{member}" => members::update, Audited(&To(Operate), Operation::UpdateMember);
    get "/v1/migrations" => migrations::list, To(See);
    post "/v1/migrations" => migrations::plan, To(Operate);
    get "/v1/migrations/{migration}" => migrations::show, To(See);
    post "/v1/migrations/{migration}" => migrations::control, To(Operate);
    get "/v1/migrations/{migration}/progress" => progress::show, To(See);
    post "/v1/migrations/{migration}/resynchronize" => migrations::resynchronize, To(Operate);
    post "/v1/migrations/{migration}/rows" => migrations::send_rows, To(Operate);
    post "/v1/migrations/{migration}/withdraw" => withdraw::withdraw, To(Operate);
    put "/v1/modules/{module}" => modules::store, To(Change);
    get "/v1/openapi.json" => openapi::show, Public;
    get "/v1/packages/transform/{file}" => transform_package::read, To(See);
    post "/v1/resume" => backup::resume, To(Operate);
    get "/v1/roles" => roles::list, To(Administer);
    put "/v1/roles/{role}" => roles::set, To(Administer);
    delete "/v1/roles/{role}" => roles::remove, To(Administer);
    put "/v1/roles/{role}/holders/{holder}" => roles::grant, To(Administer);
    delete "/v1/roles/{role}/holders/{holder}" => roles::revoke, To(Administer);
    post "/v1/sessions" => sessions::open, To(See);
    get "/v1/settings" => settings::list, To(See);
    put "/v1/settings/{name}" => settings::set, Audited(&To(Operate), Operation::SetSetting);
    delete "/v1/settings/{name}" => settings::unset, Audited(&To(Operate), Operation::UnsetSetting);
    post "/v1/snapshots" => snapshots::create, To(Backup);
    get "/v1/snapshots/{index}/files/{file}" => snapshots::chunk, To(Backup);
    get "/v1/status" => status::show, To(See);
    get "/v1/streams" => streams::list, To(See);
    get "/v1/streams/{stream}" => streams::read, Events;
    get "/v1/streams/{stream}/consumers/{name}" => consumers::show, To(See);
    put "/v1/streams/{stream}/consumers/{name}" => consumers::commit, Within(Consume, "{stream}", "{name}");
    delete "/v1/streams/{stream}/consumers/{name}" => consumers::remove, Within(Consume, "{stream}", "{name}");
    put "/v1/streams/{stream}/consumers/{name}/event-version" => consumers::pin, Within(Consume, "{stream}", "{name}");
    get "/v1/streams/{stream}/records" => records::of_stream, Events;
    post "/v1/streams/{stream}/trim" => streams::trim, Audited(&To(Operate), Operation::TrimStream);
    get "/v1/takeovers" => takeovers::list, To(See);
    post "/v1/takeovers" => takeovers::plan, To(Administer);
    post "/v1/takeovers/dry-run" => takeovers::dry_run, To(Administer);
    post "/v1/takeovers/{takeover}/finalize" => lineage::finalize, To(Operate);
    post "/v1/takeovers/{takeover}/force" => takeovers::force, To(Administer);
    post "/v1/takeovers/{takeover}/revert" => lineage::revert, To(Administer);
    post "/v1/takeovers/{takeover}/revert/dry-run" => revert_dry_run::at_successor, To(Administer);
    get "/v1/tls" => tls::show, To(See);
    post "/v1/tls" => tls::plan, Audited(&To(Administer), Operation::ChangeTls);
    get "/v1/tls/members" => member_security::certificates, To(See);
    get "/v1/tls/revocations" => revoked_certificates::list, To(Administer);
    post "/v1/tls/revocations" => revoked_certificates::revoke, To(Administer);
    delete "/v1/tls/revocations/{fingerprint}" => revoked_certificates::reinstate, To(Administer);
    get "/v1/tokens" => tokens::list, To(Administer);
    post "/v1/tokens" => tokens::create, To(Administer);
    delete "/v1/tokens/{token}" => tokens::revoke, To(Administer);
    post "/v1/topic-migrations" => topic_migrations::plan, To(Operate);
    get "/v1/topics" => topic_routes::list, To(See);
    post "/v1/topics/{topic}" => topic_routes::create, With(Create, "{topic}");
    patch "/v1/topics/{topic}" => topic_routes::alter, With(Manage, "{topic}");
    delete "/v1/topics/{topic}" => topic_routes::delete, With(Manage, "{topic}");
    get "/v1/topics/{topic}/partitions/{partition}/records" => records::of_topic, With(Follow, "{topic}");
    get "/v1/traces" => metrics::traces, To(See);
    post "/v1/verify" => snapshots::verify, To(Operate);
    get "/v1/watch" => watch::watch, To(See);
}

/// Builds the router, with its middleware and the fallbacks for unknown paths and methods.
pub(crate) fn routes(api: Api) -> axum::Router {
    stateless()
        .route_layer(from_fn(headers::check))
        .route_layer(from_fn_with_state((api.clone(), TABLE), authorize::authorize_locally))
        .layer(from_fn_with_state(
            api.router.clone(),
            cutover_redirect::route_to_serving_cluster,
        ))
        .layer(from_fn(headers::check_transfer_coding))
        .layer(from_fn_with_state((api.clone(), TABLE), authenticate::sign_in))
        .layer(from_fn_with_state(api.clone(), origin_check::guard))
        .layer(from_fn_with_state(
            (api.router.observer.clone(), api.router.data_requests.clone()),
            routes::observe,
        ))
        .with_state(api)
}

fn stateless() -> axum::Router<Api> {
    table()
        .fallback(no_such_path)
        .method_not_allowed_fallback(no_such_method)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    /// Returns the method and path of each operation in the OpenAPI document.
    fn described() -> BTreeSet<(String, String)> {
        let document = serde_json::to_value(openapi::document()).unwrap();
        let paths = document["paths"].as_object().unwrap();
        paths
            .iter()
            .flat_map(|(path, operations)| {
                let methods = operations.as_object().unwrap().keys().cloned();
                methods.map(|method| (method, path.clone()))
            })
            .collect()
    }

    #[test]
    fn openapi_document_matches_route_table() {
        let routed: BTreeSet<(String, String)> = TABLE
            .iter()
            .map(|(method, path, _)| ((*method).to_owned(), (*path).to_owned()))
            .collect();
        assert_eq!(routed.len(), TABLE.len(), "a route is listed twice");
        assert_eq!(described(), routed);
    }

    /// Compares the table with the paths in the router's `Debug` output, which would include a route that was added
    /// outside the table.
    #[test]
    fn all_routes_come_from_table() {
        let shown = format!("{:?}", stateless());
        let (_, paths) = shown.split_once("paths: {").expect("axum shows its paths");
        let quoted = paths.split('"').skip(1).step_by(2);
        let paths: BTreeSet<String> = quoted
            .filter(|text| text.starts_with('/') && !text.contains("__private__axum"))
            .map(str::to_owned)
            .collect();
        let table: BTreeSet<String> = TABLE.iter().map(|(_, path, _)| (*path).to_owned()).collect();
        assert_eq!(paths, table);
    }
}
