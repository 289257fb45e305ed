//! Rows, change feeds, conversions, remainders and timers.

mod conversion;
mod remainder;
mod row;
mod row_change;
mod timer;

pub use conversion::{ConversionControlled, ConversionRecord, ConversionRequest, UnconvertedRow, VerifiedRecord};
pub use remainder::{
    DiscardReport, PurgeRemaindersRequest, RemainderList, RemainderPage, RemainderParameters, RemainderSummary,
    RemainderValue, RemaindersPurged,
};
pub use row::{
    Consistency, ConsistencyParameter, IndexRowsParameters, InvalidConsistency, RangeDigest, RangeParameters, Row,
    RowAnswer, Rows, RowsParameters, TimersParameters,
};
pub use row_change::{ChangedBy, FeedSwitched, FollowedRow, RowChange, RowChangesParameters};
pub use timer::{ApplicationUsage, HoldResolved, TimerKeys, TimerUsage, TimersResolved};
