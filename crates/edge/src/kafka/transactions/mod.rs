//! Idempotent and transactional producers.

mod lists;
pub(crate) mod producer_ids;
mod producers;
mod requests;
