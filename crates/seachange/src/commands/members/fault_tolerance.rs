//! Shows how a membership plan affects the cluster's fault tolerance.

use client::wire::{MembersOutlook, MembersStep};

use crate::cli::exit::{CliError, Exit};
use crate::cli::output;

/// Prints the fault tolerance at each step of a plan.
///
/// # Errors
/// Fails if the plan would be rejected, with the exit code of a rejected plan.
pub fn show(tolerance: &MembersOutlook, json: bool) -> anyhow::Result<()> {
    output::json_or_line(json, tolerance, text(tolerance))?;
    match &tolerance.refused {
        Some(reason) => Err(CliError::new(Exit::Blocked, format!("the change would be rejected: {reason}"), "").into()),
        None => Ok(()),
    }
}

fn text(tolerance: &MembersOutlook) -> String {
    let row = |step: &MembersStep| {
        let voters = step.voters.iter().map(|voters| voters.join(", ")).collect::<Vec<_>>();
        let voters = match &voters[..] {
            [old, new] => format!("old: {old}; new: {new}"),
            sets => sets.join("; "),
        };
        let may_fail = match step.may_fail {
            Some(more) => format!("{more} more may fail"),
            None => "unavailable: no quorum".to_owned(),
        };
        vec![step.when.clone(), voters, may_fail]
    };
    let rows: Vec<_> = tolerance.steps.iter().map(row).collect();
    let mut lines = vec![output::columns(&rows)];
    lines.extend(tolerance.cautions.iter().map(|caution| caution.what.clone()));
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use client::wire::MembersCaution;

    use super::*;

    #[test]
    fn each_step_shows_its_fault_tolerance() {
        let step = |when: &str, voters: &[&str], may_fail| MembersStep {
            when: when.into(),
            voters: voters
                .iter()
                .map(|voters| voters.split(' ').map(str::to_owned).collect())
                .collect(),
            may_fail,
        };
        let tolerance = MembersOutlook {
            steps: vec![
                step("before", &["a b c"], Some(0)),
                step("during", &["a b c", "a b d"], None),
                step("after", &["a b d"], Some(1)),
            ],
            cautions: vec![MembersCaution {
                name: "zone".into(),
                what: "mind the zones".into(),
            }],
            refused: None,
        };
        let expected = "before  a, b, c                     0 more may fail\n\
                        during  old: a, b, c; new: a, b, d  unavailable: no quorum\n\
                        after   a, b, d                     1 more may fail\n\
                        mind the zones";
        assert_eq!(text(&tolerance), expected);
    }
}
