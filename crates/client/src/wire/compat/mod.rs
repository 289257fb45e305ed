//! Types and names of earlier releases. They are exported from [`v1`](super::v1), where those releases had them.

mod renamed;

pub use renamed::*;
