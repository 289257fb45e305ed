use serde::{Deserialize, Serialize};

use crate::Context;

/// The virtual table that contains the caller. A manifest cannot declare a table with this name.
pub(crate) const CALLER: &str = "/caller";

/// The authenticated client that sent a command.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Caller {
    /// The name of the principal that the token or certificate identifies.
    pub name: String,
    /// The groups to which the principal belongs.
    #[serde(default)]
    pub groups: Vec<String>,
}

impl Context<'_> {
    /// Returns the client that sent the command. The result is the same on every node and in every replay. Returns
    /// `None` for clients without credentials, for commands run by a timer, and in queries.
    ///
    /// Requires cluster level 2.
    pub fn caller(&mut self) -> Option<Caller> {
        let mut known = Vec::new();
        let is_known = self.host().get(CALLER, b"", &mut known);
        is_known.then(|| serde_json::from_slice(&known).ok())?
    }
}
