//! Types and names of earlier releases. They are exported from [`v1`](super::v1), where those releases had them.
//!
//! Released types cannot gain fields. Each has a complete, `#[non_exhaustive]` counterpart, which nodes use and which has
//! the released name in the OpenAPI document. A `From` conversion to a released type omits the newer fields.

mod change;
mod level;
mod manifest;
mod migration;
mod plan;
mod renamed;
mod status;

pub use change::*;
pub use level::*;
pub use manifest::*;
pub use migration::*;
pub use plan::*;
pub use renamed::*;
pub use status::*;

fn convert_all<T, U: From<T>>(items: Vec<T>) -> Vec<U> {
    items.into_iter().map(U::from).collect()
}
