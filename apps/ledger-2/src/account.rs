use sdk::Refusal;
use serde::{Deserialize, Serialize};

/// The only supported currency. All balances in shape 1 implicitly use it.
const CURRENCY: &str = "USD";

/// A document of the table `accounts`, in shape 2, keyed by account id.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Account {
    /// The part of the owner's name before the last space. It is `null` if the name has no space, and empty if the
    /// name's only space is at the start. This distinction lets every name be converted back to shape 1 unchanged.
    pub first: Option<String>,
    /// The part of the name after the last space, or the whole name if it has no space.
    pub last: String,
    /// The account's balance.
    pub balance: Balance,
}

/// An amount of money.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Balance {
    /// The amount in cents.
    pub amount: i64,
    /// An ISO 4217 currency code.
    pub currency: String,
}

impl Balance {
    /// Adds `amount` cents.
    ///
    /// # Errors
    /// Refuses if the sum overflows.
    pub fn add(&mut self, amount: i64) -> Result<(), Refusal> {
        self.amount = self.amount.checked_add(amount).ok_or_else(crate::too_large)?;
        Ok(())
    }
}

/// Shape 1 of the document, as version 1 writes it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Shape1 {
    owner: String,
    balance: i64,
}

impl Account {
    /// Creates an account from the owner's full name and a balance in cents.
    #[must_use]
    pub fn new(owner: &str, balance: i64) -> Self {
        let (first, last) = match owner.rsplit_once(' ') {
            Some((first, last)) => (Some(first.to_owned()), last.to_owned()),
            None => (None, owner.to_owned()),
        };
        Account {
            first,
            last,
            balance: Balance {
                amount: balance,
                currency: CURRENCY.to_owned(),
            },
        }
    }

    /// Converts a document up from shape 1.
    pub(crate) fn from_shape_1(old: Shape1) -> Self {
        Account::new(&old.owner, old.balance)
    }

    /// Converts a document down to shape 1. This is the inverse of `from_shape_1` for every document that this version
    /// writes.
    ///
    /// # Errors
    /// Refuses if the balance has another currency, which shape 1 cannot represent.
    pub(crate) fn into_shape_1(self) -> Result<Shape1, Refusal> {
        if self.balance.currency != CURRENCY {
            return Err(Refusal::coded(
                "no_way_down",
                format!("shape 1 holds {CURRENCY} alone, not {}", self.balance.currency),
            ));
        }
        let owner = match self.first {
            Some(first) => first + " " + &self.last,
            None => self.last,
        };
        Ok(Shape1 {
            owner,
            balance: self.balance.amount,
        })
    }
}
