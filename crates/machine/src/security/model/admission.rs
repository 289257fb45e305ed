//! The names under which nodes may join the cluster.

use std::collections::BTreeSet;

use crate::{record, variants};

/// The cluster's admission list, available from level 3.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Admission {
    /// Whether a new node requires an admitted name, and a certificate for that name.
    pub restricted: bool,
    /// The admitted names. They have no effect unless `restricted` is set.
    pub names: BTreeSet<String>,
}
record!(Admission { restricted, names });

/// An entry that changes the admission list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ChangeAdmission {
    /// Restricts joining. If it was not restricted before, also admits the names of the registered nodes.
    Restrict,
    /// Ends the restriction, and retains the names.
    Open,
    /// Adds a name.
    Admit { name: String },
    /// Removes a name. A member with that name remains a member.
    Withdraw { name: String },
}
variants!(ChangeAdmission {
    1 Restrict {},
    2 Open {},
    3 Admit { name },
    4 Withdraw { name },
});
