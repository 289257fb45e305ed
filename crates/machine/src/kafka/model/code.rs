//! The error codes of the Kafka protocol.

use crate::log::codec::{Codec, Error, Reader};

/// An error code of Kafka's protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Code(pub u16);

#[expect(missing_docs, reason = "the protocol's own names")]
impl Code {
    pub const NONE: Code = Code(0);
    pub const OFFSET_OUT_OF_RANGE: Code = Code(1);
    pub const CORRUPT_MESSAGE: Code = Code(2);
    pub const UNKNOWN_TOPIC_OR_PARTITION: Code = Code(3);
    pub const LEADER_NOT_AVAILABLE: Code = Code(5);
    pub const NOT_LEADER_OR_FOLLOWER: Code = Code(6);
    pub const REQUEST_TIMED_OUT: Code = Code(7);
    pub const MESSAGE_TOO_LARGE: Code = Code(10);
    pub const OFFSET_METADATA_TOO_LARGE: Code = Code(12);
    pub const COORDINATOR_LOAD_IN_PROGRESS: Code = Code(14);
    pub const COORDINATOR_NOT_AVAILABLE: Code = Code(15);
    pub const NOT_COORDINATOR: Code = Code(16);
    pub const INVALID_TOPIC_EXCEPTION: Code = Code(17);
    pub const INVALID_REQUIRED_ACKS: Code = Code(21);
    pub const ILLEGAL_GENERATION: Code = Code(22);
    pub const INCONSISTENT_GROUP_PROTOCOL: Code = Code(23);
    pub const INVALID_GROUP_ID: Code = Code(24);
    pub const UNKNOWN_MEMBER_ID: Code = Code(25);
    pub const INVALID_SESSION_TIMEOUT: Code = Code(26);
    pub const REBALANCE_IN_PROGRESS: Code = Code(27);
    pub const INVALID_COMMIT_OFFSET_SIZE: Code = Code(28);
    pub const TOPIC_AUTHORIZATION_FAILED: Code = Code(29);
    pub const GROUP_AUTHORIZATION_FAILED: Code = Code(30);
    pub const CLUSTER_AUTHORIZATION_FAILED: Code = Code(31);
    pub const INVALID_TIMESTAMP: Code = Code(32);
    pub const UNSUPPORTED_SASL_MECHANISM: Code = Code(33);
    pub const ILLEGAL_SASL_STATE: Code = Code(34);
    pub const UNSUPPORTED_VERSION: Code = Code(35);
    pub const TOPIC_ALREADY_EXISTS: Code = Code(36);
    pub const INVALID_PARTITIONS: Code = Code(37);
    pub const INVALID_CONFIG: Code = Code(40);
    pub const NOT_CONTROLLER: Code = Code(41);
    pub const INVALID_REQUEST: Code = Code(42);
    pub const UNSUPPORTED_FOR_MESSAGE_FORMAT: Code = Code(43);
    pub const POLICY_VIOLATION: Code = Code(44);
    pub const OUT_OF_ORDER_SEQUENCE_NUMBER: Code = Code(45);
    pub const INVALID_PRODUCER_EPOCH: Code = Code(47);
    pub const INVALID_PRODUCER_ID_MAPPING: Code = Code(49);
    pub const TRANSACTIONAL_ID_AUTHORIZATION_FAILED: Code = Code(53);
    pub const KAFKA_STORAGE_ERROR: Code = Code(56);
    pub const SASL_AUTHENTICATION_FAILED: Code = Code(58);
    pub const NON_EMPTY_GROUP: Code = Code(68);
    pub const GROUP_ID_NOT_FOUND: Code = Code(69);
    pub const FETCH_SESSION_ID_NOT_FOUND: Code = Code(70);
    pub const INVALID_FETCH_SESSION_EPOCH: Code = Code(71);
    pub const UNSUPPORTED_COMPRESSION_TYPE: Code = Code(76);
    pub const MEMBER_ID_REQUIRED: Code = Code(79);
    pub const GROUP_MAX_SIZE_REACHED: Code = Code(81);
    pub const FENCED_INSTANCE_ID: Code = Code(82);
    pub const GROUP_SUBSCRIBED_TO_TOPIC: Code = Code(86);
    pub const INVALID_RECORD: Code = Code(87);

    /// Attaches a human-readable message, which some response types can carry.
    pub fn with_reason(self, reason: impl Into<String>) -> KafkaError {
        KafkaError {
            code: self,
            reason: Some(reason.into()),
        }
    }

    /// Returns the error code of a result, or [`Code::NONE`] on success.
    pub fn of<T>(result: &Result<T, KafkaError>) -> Code {
        result.as_ref().err().map_or(Code::NONE, |refusal| refusal.code)
    }
}

/// The error of a rejected Kafka operation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KafkaError {
    pub code: Code,
    /// A human-readable message. Nodes do not compare it.
    pub reason: Option<String>,
}

impl From<Code> for KafkaError {
    fn from(code: Code) -> KafkaError {
        KafkaError { code, reason: None }
    }
}

/// The result of an [`Operation`](super::Operation). Each operation defines the meaning of the number.
pub type OperationResult = Result<u64, KafkaError>;

impl Codec for OperationResult {
    fn encode(&self, out: &mut Vec<u8>) {
        Code::of(self).0.encode(out);
        match self {
            Ok(number) => number.encode(out),
            Err(refusal) => refusal.reason.encode(out),
        }
    }
    fn decode(reader: &mut Reader<'_>) -> Result<Self, Error> {
        Ok(match Code(Codec::decode(reader)?) {
            Code::NONE => Ok(Codec::decode(reader)?),
            code => Err(KafkaError {
                code,
                reason: Codec::decode(reader)?,
            }),
        })
    }
}
