//! The aggregates that `up` can look up, and the values from which the ledger maintains them.

use bytes::Bytes;

use super::sum::Sum;
use crate::log::codec::Codec;
use crate::manifest::is_name;
use crate::tables::model::indexes::values;
use crate::tables::model::json;
use crate::tables::model::moves::check_fields;
use crate::tables::model::remainders::equality::elements;
use crate::{Digest, limits, numbered, record};

/// The prefix that turns an aggregate's name into that of a virtual table. Its keys are JSON arrays of the `by` values.
pub(crate) const AGGREGATE: &str = "/aggregate/";

/// A function over the rows of an old table that have the same values in some fields.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Aggregate {
    pub function: AggregateFunction,
    pub table: String,
    /// Pointers to the fields that select the rows. Without any, the aggregate covers the whole table.
    pub by: Vec<String>,
    /// A pointer to the operand.
    pub field: Option<String>,
}
record!(Aggregate {
    function,
    table,
    by,
    field
});

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AggregateFunction {
    Count,
    Sum,
    Min,
    Max,
    /// The key of the first row, in the order of the operand and then of the keys.
    First,
}
numbered!(AggregateFunction {
    Count = 1,
    Sum = 2,
    Min = 3,
    Max = 4,
    First = 5,
});

impl AggregateFunction {
    pub const ALL: [AggregateFunction; 5] = [Self::Count, Self::Sum, Self::Min, Self::Max, Self::First];

    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Count => "count",
            Self::Sum => "sum",
            Self::Min => "min",
            Self::Max => "max",
            Self::First => "first",
        }
    }

    pub(crate) fn is_ordered(self) -> bool {
        !matches!(self, Self::Count | Self::Sum)
    }
}

/// Identifies the rows that have the same `by` values.
pub(crate) type Bucket = u128;

/// The part of an aggregate that comes from one row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Contribution {
    pub(crate) bucket: Bucket,
    /// The JSON text of the operand, or `None` if the function cannot use it.
    pub(crate) operand: Option<Bytes>,
}
record!(Contribution { bucket, operand });

/// The state of a bucket.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Total {
    pub(crate) rows: u64,
    /// The number of those rows whose operand the function cannot use.
    pub(crate) invalid: u64,
    pub(crate) sum: Sum,
}
record!(Total { rows, invalid, sum });

/// Returns the bucket for the JSON texts of `by` values, or `None` if one of them is missing or null. As in the id of a group,
/// a number equals the string that has its digits.
fn bucket_of<'v>(values: impl Iterator<Item = Option<&'v [u8]>>) -> Option<Bucket> {
    let mut bytes = Vec::new();
    for value in values {
        let value = value.filter(|it| *it != b"null")?;
        Bytes::copy_from_slice(json::text(value).as_deref().unwrap_or(value)).encode(&mut bytes);
    }
    let Digest(digest) = Digest::of(&bytes);
    digest.first_chunk().copied().map(u128::from_be_bytes)
}

impl Aggregate {
    pub(crate) fn problem(&self, name: &str) -> Option<String> {
        let function = self.function.name();
        if !is_name(name) || !is_name(&self.table) {
            return Some("names must have characters from a-z 0-9 - _, and start with a letter".to_owned());
        }
        if self.by.len() > limits::STEP_AGGREGATES_MAX {
            return Some(format!("`by` can have at most {} fields", limits::STEP_AGGREGATES_MAX));
        }
        match (self.function, &self.field) {
            (AggregateFunction::Count, Some(_)) => Some("count accepts no `field`".to_owned()),
            (AggregateFunction::Count | AggregateFunction::First, None) | (_, Some(_)) => {
                check_fields(&self.by).or_else(|| check_fields(self.field.as_slice()))
            }
            (_, None) => Some(format!("{function} requires a `field`")),
        }
    }

    /// Returns the bucket that a lookup's key selects, which is `None` if no row can match.
    pub(crate) fn bucket(&self, key: &[u8]) -> Result<Option<Bucket>, String> {
        let values = elements(key).filter(|it| it.len() == self.by.len());
        let values = values.ok_or_else(|| format!("it requires a JSON array of {} values", self.by.len()))?;
        Ok(bucket_of(values.into_iter().map(Some)))
    }

    /// Returns what a row adds, or `None` if the aggregate ignores it.
    pub(crate) fn contribution(&self, document: &[u8]) -> Option<Contribution> {
        let value = |pointer: &String| json::find(document, pointer).map(json::value);
        let bucket = bucket_of(self.by.iter().map(value))?;
        let operand = match (
            self.function,
            self.field.as_ref().and_then(value).filter(|it| *it != b"null"),
        ) {
            (AggregateFunction::Count | AggregateFunction::First, None) => Some(&[][..]),
            (_, None) => return None,
            (AggregateFunction::Sum, Some(operand)) => Sum::parse(operand).map(|_| operand),
            (_, Some(operand)) => values::put(Some(operand), &mut Vec::new()).then_some(operand),
        };
        Some(Contribution {
            bucket,
            operand: operand
                .filter(|it| it.len() <= limits::KEY_BYTES_MAX)
                .map(Bytes::copy_from_slice),
        })
    }

    /// Returns bytes that sort the operand of the function's result first.
    pub(crate) fn rank(&self, operand: &[u8]) -> Vec<u8> {
        let mut rank = Vec::new();
        values::put(Some(operand).filter(|it| !it.is_empty()), &mut rank);
        if self.function == AggregateFunction::Max {
            // No encoding is a prefix of another, so this reverses their order.
            rank.iter_mut().for_each(|byte| *byte = !*byte);
        }
        rank
    }
}
