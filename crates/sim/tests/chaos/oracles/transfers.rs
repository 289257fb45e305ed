use std::collections::BTreeMap;

use anyhow::{bail, ensure};

use crate::final_state::{Event, LedgerState};
use crate::history::{Balances, Outcome, Transfer};
use crate::load::{ACCOUNTS, INITIAL_BALANCE, account};

/// The account that version 2 pays its fees into.
const FEES: &str = "fees";

/// A kind of violation. The error's context describes the occurrence.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("violation: {self:?}")]
enum Violation {
    Lost,
    Duplicated,
    AppliedAfterRejection,
    NeverSent,
    Altered,
    OffsetGap,
    RealTimeOrder,
    WrongReply,
    WrongBalance,
    NodesDiffer,
}

impl Violation {
    fn error(self, description: String) -> anyhow::Error {
        anyhow::Error::new(self).context(description)
    }
}

/// Checks that all nodes have the same data, that offsets have no gaps, that no transfer is lost, duplicated or
/// invented, that the order of transfers is consistent with real time, and that the balances match the transfers.
pub fn check(sent: &[Transfer], states: &[LedgerState]) -> anyhow::Result<()> {
    for (number, other) in states.iter().enumerate() {
        ensure!(
            *other == states[0],
            Violation::NodesDiffer.error(format!(
                "node {number} shows different transfers or balances from node 0"
            ))
        );
    }
    let Some(LedgerState { transfers, balances }) = states.first() else {
        bail!("no node state was read");
    };
    let by_id = exactly_once(sent, transfers)?;
    check_real_time_order(transfers, &by_id)?;
    check_version_switches(transfers)?;
    let replayed = replay(transfers, &by_id)?;
    ensure!(
        replayed == *balances,
        Violation::WrongBalance.error(format!(
            "the transfers give {replayed:?}, but the accounts hold {balances:?}"
        ))
    );
    let sum: i64 = balances.values().sum();
    let opened = INITIAL_BALANCE * i64::try_from(ACCOUNTS)?;
    ensure!(
        sum == opened,
        Violation::WrongBalance.error(format!("the balances sum to {sum}, but the initial total was {opened}"))
    );
    Ok(())
}

type ById<'a> = BTreeMap<&'a str, &'a Transfer>;

/// Checks that acknowledged transfers appear exactly once, transfers with an unknown outcome at most once, and all
/// others never.
fn exactly_once<'a>(sent: &'a [Transfer], events: &[Event]) -> anyhow::Result<ById<'a>> {
    let by_id: ById<'a> = sent.iter().map(|transfer| (transfer.id.as_str(), transfer)).collect();
    ensure!(by_id.len() == sent.len(), "two transfers were sent with the same id");
    let mut seen = BTreeMap::new();
    for (position, event) in events.iter().enumerate() {
        ensure!(
            event.offset == u64::try_from(position)?,
            Violation::OffsetGap.error(format!(
                "the event with offset {} is at position {position}",
                event.offset
            ))
        );
        if let Some(first) = seen.insert(event.id.as_str(), event.offset) {
            bail!(Violation::Duplicated.error(format!(
                "transfer {} was applied twice: at {first} and at {}",
                event.id, event.offset
            )));
        }
        let transfer = by_id
            .get(event.id.as_str())
            .ok_or_else(|| Violation::NeverSent.error(format!("no client sent the transfer of {event:?}")))?;
        let sent = (&transfer.from, &transfer.to, transfer.amount);
        ensure!(
            sent == (&event.from, &event.to, event.amount),
            Violation::Altered.error(format!("{transfer:?} was applied as {event:?}"))
        );
        if let Outcome::NotApplied(reason) = &transfer.outcome {
            bail!(Violation::AppliedAfterRejection.error(format!(
                "{transfer:?} was applied although its reply reported that nothing was done: {reason}"
            )));
        }
    }
    for transfer in sent {
        let acknowledged = matches!(transfer.outcome, Outcome::Acknowledged(_));
        ensure!(
            !acknowledged || seen.contains_key(transfer.id.as_str()),
            Violation::Lost.error(format!("{transfer:?} is lost"))
        );
    }
    Ok(by_id)
}

/// Checks real-time order: no transfer precedes one that was acknowledged before it was sent.
fn check_real_time_order(events: &[Event], by_id: &ById<'_>) -> anyhow::Result<()> {
    let mut latest: Option<&Transfer> = None;
    for transfer in events.iter().filter_map(|event| by_id.get(event.id.as_str()).copied()) {
        let is_acknowledged = matches!(transfer.outcome, Outcome::Acknowledged(_));
        if let Some(before) = latest {
            ensure!(
                !is_acknowledged || before.called <= transfer.returned,
                Violation::RealTimeOrder.error(format!(
                    "{before:?} precedes {transfer:?}, which had been answered before the former was sent"
                ))
            );
        }
        if latest.is_none_or(|latest| latest.called < transfer.called) {
            latest = Some(transfer);
        }
    }
    Ok(())
}

/// Checks that the events with a fee, which only version 2 charges, form at most one contiguous range of the stream.
fn check_version_switches(events: &[Event]) -> anyhow::Result<()> {
    let switches = events
        .windows(2)
        .filter(|pair| pair[0].fee.is_some() != pair[1].fee.is_some());
    let begins_with_a_fee = usize::from(events.first().is_some_and(|event| event.fee.is_some()));
    let count = switches.count() + begins_with_a_fee;
    ensure!(count <= 2, "the stream switches between versions {count} times");
    Ok(())
}

/// Replays the events, checks the balances in each acknowledged reply, and returns the final balances.
fn replay(events: &[Event], by_id: &ById<'_>) -> anyhow::Result<BTreeMap<String, i64>> {
    let mut balances: BTreeMap<String, i64> = (0..ACCOUNTS).map(|number| (account(number), INITIAL_BALANCE)).collect();
    for event in events {
        let fee = event.fee.unwrap_or(0);
        *balances.entry(event.from.clone()).or_default() -= event.amount + fee;
        *balances.entry(event.to.clone()).or_default() += event.amount;
        if event.fee.is_some() {
            *balances.entry(FEES.to_owned()).or_default() += fee;
        }
        let now = Balances {
            from: balances[&event.from],
            to: balances[&event.to],
        };
        if let Some(transfer) = by_id.get(event.id.as_str())
            && let Outcome::Acknowledged(replied) = &transfer.outcome
        {
            ensure!(
                *replied == now,
                Violation::WrongReply.error(format!("{transfer:?} left {now:?} at offset {}", event.offset))
            );
        }
    }
    Ok(balances)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Three transfers of 10, 20 and 30 cents, of which the second has an unknown outcome and the third pays a fee.
    fn history() -> (Vec<Transfer>, Vec<LedgerState>) {
        let transfer = |id: &str, amount, called, outcome| Transfer {
            id: id.to_owned(),
            from: account(0),
            to: account(1),
            amount,
            called,
            returned: called + 5,
            outcome,
        };
        let replied = |from, to| Outcome::Acknowledged(Balances { from, to });
        let sent = vec![
            transfer("1", 10, 0, replied(INITIAL_BALANCE - 10, INITIAL_BALANCE + 10)),
            transfer("2", 20, 10, Outcome::Unknown("lost".into())),
            transfer("3", 30, 20, replied(INITIAL_BALANCE - 61, INITIAL_BALANCE + 60)),
            transfer("4", 40, 30, Outcome::NotApplied("no".into())),
        ];
        let event = |offset: u64, fee| Event {
            offset,
            id: (offset + 1).to_string(),
            from: account(0),
            to: account(1),
            amount: 10 + 10 * i64::try_from(offset).unwrap(),
            fee,
        };
        let mut balances: BTreeMap<String, i64> =
            (0..ACCOUNTS).map(|number| (account(number), INITIAL_BALANCE)).collect();
        balances.insert(account(0), INITIAL_BALANCE - 61);
        balances.insert(account(1), INITIAL_BALANCE + 60);
        balances.insert(FEES.to_owned(), 1);
        let states = LedgerState {
            transfers: vec![event(0, None), event(1, None), event(2, Some(1))],
            balances,
        };
        (sent, vec![states; 3])
    }

    /// Returns the violation that `check` reports after `spoil` has modified the client history or the state of all nodes.
    fn error_after(spoil: impl Fn(&mut Vec<Transfer>, &mut LedgerState)) -> Option<Violation> {
        let (mut sent, mut states) = history();
        spoil(&mut sent, &mut states[0]);
        let states = vec![states[0].clone(); 3];
        check(&sent, &states)
            .err()
            .map(|error| *error.downcast_ref().expect("a violation"))
    }

    #[test]
    fn valid_history_passes_with_unknown_outcomes() {
        let (mut sent, states) = history();
        assert_eq!(error_after(|_, _| {}), None);
        sent[1].outcome = Outcome::Acknowledged(Balances {
            from: INITIAL_BALANCE - 30,
            to: INITIAL_BALANCE + 30,
        });
        assert!(check(&sent, &states).is_ok());
    }

    #[test]
    fn each_kind_of_violation_is_detected() {
        let lost = error_after(|_, states| {
            states.transfers.pop();
        });
        assert_eq!(lost, Some(Violation::Lost));
        let doubled = error_after(|_, states| {
            let again = Event {
                offset: 3,
                ..states.transfers[0].clone()
            };
            states.transfers.push(again);
        });
        assert_eq!(doubled, Some(Violation::Duplicated));
        let refused = error_after(|sent, _| sent[1].outcome = Outcome::NotApplied("no".into()));
        assert_eq!(refused, Some(Violation::AppliedAfterRejection));
        let made_up = error_after(|sent, _| {
            sent.remove(1);
        });
        assert_eq!(made_up, Some(Violation::NeverSent));
        let changed = error_after(|_, states| states.transfers[1].amount += 1);
        assert_eq!(changed, Some(Violation::Altered));
        let gap = error_after(|_, states| states.transfers[2].offset = 3);
        assert_eq!(gap, Some(Violation::OffsetGap));
        let early = error_after(|sent, _| (sent[0].called, sent[2].returned) = (100, 25));
        assert_eq!(early, Some(Violation::RealTimeOrder));
        let replied = error_after(|sent, _| sent[0].outcome = Outcome::Acknowledged(Balances { from: 0, to: 0 }));
        assert_eq!(replied, Some(Violation::WrongReply));
        let balance = error_after(|_, states| *states.balances.get_mut(FEES).unwrap() += 1);
        assert_eq!(balance, Some(Violation::WrongBalance));
        let (sent, mut states) = history();
        states[2].transfers.pop();
        let differs = check(&sent, &states).unwrap_err();
        assert_eq!(differs.downcast_ref(), Some(&Violation::NodesDiffer));
    }

    #[test]
    fn alternating_versions_are_detected() {
        let (_, states) = history();
        let mut events = states[0].transfers.clone();
        events.extend(events.clone());
        assert!(check_version_switches(&events).is_err());
    }
}
