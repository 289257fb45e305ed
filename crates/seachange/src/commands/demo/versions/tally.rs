//! Verifies every transfer from the clients' point of view, by comparing the outcomes that they received with the event
//! stream and the accounts. It does not rely on the nodes' own checks.

use std::collections::BTreeMap;

use crate::commands::demo::ledger::{self, Account, Transferred};
pub use crate::commands::demo::load::End;

/// A transfer that a client sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Transfer {
    /// Number of the account to debit.
    pub from: u32,
    /// Number of the account to credit.
    pub to: u32,
    /// Amount, in cents.
    pub amount: u32,
    /// The outcome that the client received.
    pub end: End,
}

/// Counts of the discrepancies found.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Findings {
    /// Transfers that were acknowledged but are missing from the event stream.
    pub lost: u64,
    /// Transfers that appear more than once in the event stream.
    pub doubled: u64,
    /// Transfers in the event stream that were never sent, or were reported to the client as not applied.
    pub invented: u64,
    /// Transfers whose event has different accounts or a different amount than the command.
    pub altered: u64,
    /// Transfers with a fee before the switch, or without a fee after it.
    pub wrong_fee: u64,
    /// Accounts whose balance does not match the events.
    pub wrong_balances: u64,
}

/// Compares each client's transfers, given in the order sent, with the events and the final accounts.
#[must_use]
pub fn compare(
    sent: &[Vec<Transfer>],
    events: &[Transferred],
    opened: &BTreeMap<String, i64>,
    accounts: &BTreeMap<String, Account>,
    switch_index: u64,
) -> Findings {
    let mut findings = Findings::default();
    let mut seen: Vec<Vec<u32>> = sent.iter().map(|transfers| vec![0; transfers.len()]).collect();
    let mut balances = opened.clone();
    for event in events {
        *balances.entry(event.from.clone()).or_default() -= event.amount + event.fee;
        *balances.entry(event.to.clone()).or_default() += event.amount;
        *balances.entry(ledger::FEES.to_owned()).or_default() += event.fee;
        let Some((transfer, times)) = find(sent, &mut seen, &event.id) else {
            findings.invented += 1;
            continue;
        };
        *times += 1;
        check_event(transfer, event, switch_index, &mut findings);
    }
    for (transfer, times) in sent.iter().flatten().zip(seen.iter().flatten()) {
        let acknowledged = matches!(transfer.end, End::Acknowledged { .. });
        findings.lost += u64::from(acknowledged && *times == 0);
        findings.doubled += u64::from(*times > 1);
    }
    findings.wrong_balances = wrong_balances(&balances, accounts);
    findings
}

fn find<'a>(sent: &'a [Vec<Transfer>], seen: &'a mut [Vec<u32>], id: &str) -> Option<(&'a Transfer, &'a mut u32)> {
    let (client, number) = ledger::parse_id(id)?;
    let transfer = sent.get(client)?.get(number)?;
    Some((transfer, seen.get_mut(client)?.get_mut(number)?))
}

fn check_event(transfer: &Transfer, event: &Transferred, switch_index: u64, findings: &mut Findings) {
    let same = ledger::account_id(transfer.from) == event.from
        && ledger::account_id(transfer.to) == event.to
        && i64::from(transfer.amount) == event.amount;
    findings.altered += u64::from(!same);
    match transfer.end {
        End::Acknowledged { index } => {
            // The switch entry contains no commands. Earlier entries ran under the old version, and later ones under
            // the new version.
            let fee = i64::from(index > switch_index);
            findings.wrong_fee += u64::from(event.fee != fee);
        }
        End::Failed { unknown: true } => {}
        End::Refused | End::Failed { unknown: false } => findings.invented += 1,
    }
}

fn wrong_balances(expected: &BTreeMap<String, i64>, accounts: &BTreeMap<String, Account>) -> u64 {
    let mut wrong = 0;
    for (id, balance) in expected {
        let found = accounts.get(id).map(|account| account.balance);
        // An account with a zero balance may not exist yet. This applies to the fee account before the first fee.
        wrong += u64::from(found != Some(*balance) && !(found.is_none() && *balance == 0));
    }
    wrong + accounts.keys().filter(|id| !expected.contains_key(*id)).count() as u64
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::demo::ledger::{FEES, account_id, transfer_id};

    const SWITCH: u64 = 10;

    /// Two clients with one transfer each, before and after the switch.
    fn clean() -> (Vec<Vec<Transfer>>, Vec<Transferred>, BTreeMap<String, Account>) {
        let transfer = |from, to, index| Transfer {
            from,
            to,
            amount: 5,
            end: End::Acknowledged { index },
        };
        let event = |client, from, to, fee| Transferred {
            id: transfer_id(client, 0),
            from: account_id(from),
            to: account_id(to),
            amount: 5,
            fee,
        };
        let accounts = [(account_id(0), 99), (account_id(1), 100), (FEES.to_owned(), 1)];
        let accounts = accounts.map(|(id, balance)| (id, Account { balance }));
        (
            vec![vec![transfer(0, 1, 9)], vec![transfer(1, 0, 11)]],
            vec![event(0, 0, 1, 0), event(1, 1, 0, 1)],
            accounts.into_iter().collect(),
        )
    }

    fn check(sent: &[Vec<Transfer>], events: &[Transferred], accounts: &BTreeMap<String, Account>) -> Findings {
        let opened = [0, 1].map(|number| (account_id(number), 100)).into_iter().collect();
        compare(sent, events, &opened, accounts, SWITCH)
    }

    #[test]
    fn clean_run_has_no_findings() {
        let (sent, events, mut accounts) = clean();
        accounts.insert(account_id(0), Account { balance: 100 });
        accounts.insert(account_id(1), Account { balance: 99 });
        let findings = check(&sent, &events, &accounts);
        assert_eq!(findings, Findings::default());
    }

    #[test]
    fn each_kind_of_damage_is_detected() {
        let (sent, events, mut accounts) = clean();
        accounts.insert(account_id(0), Account { balance: 100 });
        accounts.insert(account_id(1), Account { balance: 99 });

        let lost = check(&sent, &events[..1], &accounts);
        assert_eq!((lost.lost, lost.wrong_balances), (1, 3));

        let twice = [events.clone(), events[..1].to_vec()].concat();
        assert_eq!(check(&sent, &twice, &accounts).doubled, 1);

        let mut strange = events.clone();
        strange[0].id = transfer_id(7, 7);
        assert_eq!(check(&sent, &strange, &accounts).invented, 1);

        let mut altered = events.clone();
        altered[0].amount = 6;
        assert_eq!(check(&sent, &altered, &accounts).altered, 1);

        let mut fees = events.clone();
        fees[0].fee = 1;
        fees[1].fee = 0;
        assert_eq!(check(&sent, &fees, &accounts).wrong_fee, 2);

        accounts.insert(account_id(1), Account { balance: 98 });
        assert_eq!(check(&sent, &events, &accounts).wrong_balances, 1);
        accounts.insert("stranger".into(), Account { balance: 0 });
        assert_eq!(check(&sent, &events, &accounts).wrong_balances, 2);
    }

    #[test]
    fn refused_transfer_must_not_appear_in_stream() {
        let (mut sent, events, mut accounts) = clean();
        accounts.insert(account_id(0), Account { balance: 100 });
        accounts.insert(account_id(1), Account { balance: 99 });
        sent[0][0].end = End::Failed { unknown: true };
        assert_eq!(check(&sent, &events, &accounts), Findings::default());
        sent[0][0].end = End::Refused;
        assert_eq!(check(&sent, &events, &accounts).invented, 1);
    }
}
