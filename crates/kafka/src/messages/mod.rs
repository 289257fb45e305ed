//! Requests and responses, as specified in <https://kafka.apache.org/protocol#protocol_messages>.
//!
//! Partition numbers are decoded as unsigned, so a negative number refers to a partition that does not exist.

#![expect(missing_docs, reason = "the Kafka protocol guide documents each field")]

mod admin;
mod cluster;
mod groups;
mod records;
mod transactions;

use machine::kafka::{Code, KafkaError};

pub use self::{admin::*, cluster::*, groups::*, records::*, transactions::*};
use crate::wire::messages;

/// A list of topic names, each with values for some of its partitions.
pub type ByTopic<T> = Vec<(String, Vec<T>)>;

messages! {
    Outcome { code: Code, message: Option<String> }
}

impl<T> From<Result<T, KafkaError>> for Outcome {
    fn from(result: Result<T, KafkaError>) -> Outcome {
        Outcome {
            code: Code::of(&result),
            message: result.err().and_then(|refusal| refusal.reason),
        }
    }
}
