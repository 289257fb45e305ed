//! The actions of a script with standbys.

use std::fmt;

use crate::fleet::Number;

/// An action on the first cluster's two regions. The *old region* has the voters when the outage begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StandbyAction {
    /// Exchanges the voters and the standbys.
    SwitchOver,
    /// Begins an outage in which the old region's machines lose their power, and their links to all other nodes.
    LoseRegion,
    /// Begins an outage in which the old region keeps serving. The given standby can reach only that region.
    CutRegion(Option<Number>),
    /// Reconnects that standby to the other standbys. It can still reach the old region.
    Bridge,
    /// Ends the outage.
    ReturnRegion,
    /// Requests a promotion once at the given node, or else at each standby in turn until it succeeds.
    Promote(Option<Number>),
    /// Makes the old region remove the standbys from the cluster.
    DropStandbys,
}

impl StandbyAction {
    pub(super) fn parse(words: &[&str]) -> Option<StandbyAction> {
        Some(match *words {
            ["switch-over"] => StandbyAction::SwitchOver,
            ["lose-region"] => StandbyAction::LoseRegion,
            ["cut-region"] => StandbyAction::CutRegion(None),
            ["cut-region", "with", node] => StandbyAction::CutRegion(Some(node.parse().ok()?)),
            ["bridge"] => StandbyAction::Bridge,
            ["return-region"] => StandbyAction::ReturnRegion,
            ["promote"] => StandbyAction::Promote(None),
            ["promote", node] => StandbyAction::Promote(Some(node.parse().ok()?)),
            ["drop-standbys"] => StandbyAction::DropStandbys,
            _ => return None,
        })
    }
}

impl fmt::Display for StandbyAction {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            StandbyAction::SwitchOver => out.write_str("switch-over"),
            StandbyAction::LoseRegion => out.write_str("lose-region"),
            StandbyAction::CutRegion(None) => out.write_str("cut-region"),
            StandbyAction::CutRegion(Some(node)) => write!(out, "cut-region with {node}"),
            StandbyAction::Bridge => out.write_str("bridge"),
            StandbyAction::ReturnRegion => out.write_str("return-region"),
            StandbyAction::Promote(None) => out.write_str("promote"),
            StandbyAction::Promote(Some(node)) => write!(out, "promote {node}"),
            StandbyAction::DropStandbys => out.write_str("drop-standbys"),
        }
    }
}
