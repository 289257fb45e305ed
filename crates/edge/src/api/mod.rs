//! The HTTP API as a whole: the table of routes and the OpenAPI document. The handlers are in the feature modules.

mod handler;
pub(crate) mod openapi;
pub(crate) mod routes;
