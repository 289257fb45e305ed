//! Migrations from a Kafka cluster (ADR 45). The node is a client of the source, and sends it only requests that read.
//!
//! Errors are messages for the operator.

mod acls;
mod assessment;
mod brokers;
mod connection;
mod copies;
mod decode;
mod group_kinds;
mod groups;
mod inventory;
mod late_groups;
pub(crate) mod late_records;
mod partition;
mod principals;
mod retention;
pub(crate) mod routes;
mod source;
pub(super) mod task;
mod verify;
