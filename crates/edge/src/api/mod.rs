//! The HTTP API as a whole: the table of routes, the service that dispatches requests, and the OpenAPI document.
//! The handlers are in the feature modules.

mod dispatch;
pub(crate) mod openapi;
pub(crate) mod routes;
