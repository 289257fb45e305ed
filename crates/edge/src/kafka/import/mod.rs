//! Migrations from a Kafka cluster (ADR 45). The node is a client of the source, and sends it only requests that read.
//!
//! Errors are messages for the operator.

mod acls;
mod assessment;
mod connection;
mod copies;
mod decode;
mod groups;
mod inventory;
pub(crate) mod late_records;
mod partition;
pub(crate) mod routes;
mod source;
pub(super) mod task;
mod verify;
