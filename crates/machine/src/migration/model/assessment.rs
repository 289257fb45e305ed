//! The findings that decide whether a takeover may proceed. They are computed on demand, and never stored.

/// The number of findings that a refusal describes in full.
const DESCRIBED: usize = 3;

/// Something that prevents a takeover, or that the takeover leaves behind, changes or cannot verify.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    /// The machine-readable kind, such as `filtered_rows`.
    pub code: &'static str,
    pub status: FindingStatus,
    /// The name of the affected data, which is also the name that accepts a loss. Empty for the whole cluster.
    pub name: String,
    /// The number of affected rows or events, if it is known.
    pub count: Option<u64>,
    /// A human-readable description, with the remedy if there is one.
    pub message: String,
}

/// The effect of a [`Finding`] on a takeover.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum FindingStatus {
    /// The takeover is refused until the cause is resolved.
    Blocked,
    /// The takeover is refused unless the operator accepts the loss by name.
    Loss,
    /// The operator has accepted the finding by name.
    Accepted,
    /// The takeover waits before it fences the source.
    Waiting,
    /// The takeover changes this cluster before it fences the source.
    Change,
    /// The takeover proceeds, but the result may be unintended.
    Warning,
    /// The takeover proceeds without a check that it normally makes.
    Unverified,
    /// The finding applies to every takeover.
    Note,
}

impl Finding {
    /// The code of a source table that the takeover adds to a migration.
    pub const NEW_TABLE: &'static str = "new_table";
    /// The code of a copied collection that the source has dropped.
    pub const DROPPED_COLLECTION: &'static str = "dropped_collection";
    /// The code of a reason why the takeover cannot be reverted.
    pub const NO_REVERT: &'static str = "no_revert";
    /// The code of a destination whose version is earlier than the source's.
    pub const EARLIER_VERSION: &'static str = "earlier_version";
    /// The code of reverted or displaced values that stay behind.
    pub const REMAINDERS: &'static str = "remainders";
    /// The code of values that only one version can represent, and that a cluster below level 4 does not retain.
    pub const LOSSY_LAYOUTS: &'static str = "lossy_layouts";
    /// The code of values that only the source's later version can represent, and that stay in the source.
    pub const LATER_VALUES: &'static str = "later_values";
    /// The code of split rows that the destination has without the fields of their main part.
    pub const PARTIAL_ROWS: &'static str = "partial_rows";
    /// The code of rows that have no key in the destination's layout, and that it retains as remainders.
    pub const RETAINED_ROWS: &'static str = "retained_rows";
    /// The code of a revert that cannot be planned yet, and the `reason` of the error that asks the sender to retry.
    pub const REVERSE_PENDING: &'static str = "reverse_pending";

    /// Returns whether an operator accepts this finding by passing `accepted`.
    #[must_use]
    pub fn is_covered_by(&self, accepted: &str) -> bool {
        !self.name.is_empty() && covers(accepted, &self.name)
    }

    /// Creates a finding without a count.
    #[must_use]
    pub fn new(code: &'static str, status: FindingStatus, name: impl Into<String>, message: String) -> Finding {
        Finding {
            code,
            status,
            name: name.into(),
            count: None,
            message,
        }
    }

    /// Sets the number of affected rows or events.
    #[must_use]
    pub fn with_count(mut self, count: u64) -> Finding {
        self.count = Some(count);
        self
    }
}

/// Returns the reason why these findings prevent a takeover, if they do.
#[must_use]
pub fn refusal(findings: &[Finding]) -> Option<String> {
    let with = |status| findings.iter().filter(move |finding| finding.status == status);
    let messages = with(FindingStatus::Blocked).chain(with(FindingStatus::Loss));
    let messages: Vec<&str> = messages.map(|finding| finding.message.as_str()).collect();
    let (described, others) = messages.split_at(messages.len().min(DESCRIBED));
    if described.is_empty() {
        return None;
    }
    let mut parts = vec![described.join("; ")];
    if !others.is_empty() {
        parts.push(format!("--dry-run lists {} more", others.len()));
    }
    let losses: Vec<&str> = with(FindingStatus::Loss).map(|loss| loss.name.as_str()).collect();
    if !losses.is_empty() {
        let names = losses.join(" --exclude ");
        parts.push(format!("to switch anyway, accept each loss by name: --exclude {names}"));
    }
    Some(parts.join("; "))
}

/// Returns whether `excluded` is `name`, which has the form `APP[.TABLE[:ROWS]]`, or names its table or application.
#[must_use]
pub fn covers(excluded: &str, name: &str) -> bool {
    let before = |separator| name.split(separator).next();
    [Some(name), before(':'), before('.')].contains(&Some(excluded))
}
