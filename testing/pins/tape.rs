//! The inputs of one state machine: its first state, its entries, and the behavior of its applications.
//!
//! A tape contains the host calls and outcomes of every call into an application. It can therefore be replayed without
//! the application's code, and without the test that produced it.

use std::collections::BTreeSet;

use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_64;

use crate::log::codec::{Codec, put_bytes};
use crate::{
    Call, Context, Failure, Index, Level, Manifest, Misuse, NodeId, Pair, Shape, SkipEntry, TableId, record, variants,
};

/// A 32-bit hash. Hashes do not compress, so longer ones would be most of a record's size.
pub(crate) type Hash = u32;

pub(crate) fn hash(bytes: &[u8]) -> Hash {
    xxh3_64(bytes) as Hash
}

/// A row of the state from which the machine was loaded.
#[derive(Debug, Clone)]
pub(crate) struct FirstRow {
    pub(crate) table: TableId,
    pub(crate) key: Bytes,
    pub(crate) shape: Shape,
    pub(crate) document: Bytes,
}
record!(FirstRow {
    table,
    key,
    shape,
    document
});

/// One entry. Blank entries are the gaps between the indexes.
#[derive(Debug, Clone)]
pub(crate) struct Step {
    pub(crate) index: Index,
    pub(crate) input: Input,
    pub(crate) level_max: Level,
    pub(crate) calls: Vec<Script>,
    /// The positions of the commands that the node rehearsed, or `None` if it had no rehearser.
    pub(crate) rehearsed: Option<BTreeSet<u64>>,
}
record!(Step {
    index,
    input,
    level_max,
    calls,
    rehearsed
});

#[derive(Debug, Clone)]
pub(crate) enum Input {
    Entry {
        payload: Bytes,
    },
    Members {
        voters: BTreeSet<NodeId>,
        learners: BTreeSet<NodeId>,
    },
    Skipped {
        payload: Bytes,
        by: Index,
        skip: SkipEntry,
    },
}
variants!(Input {
    1 Entry { payload },
    2 Members { voters, learners },
    3 Skipped { payload, by, skip },
});

/// The behavior of an application in one call.
#[derive(Debug, Clone)]
pub(crate) struct Script {
    /// See [`call_hash`].
    pub(crate) call: Hash,
    pub(crate) operations: Vec<Operation>,
    /// The hash of the responses to `operations`.
    pub(crate) responses: Hash,
    pub(crate) ending: Ending,
}
record!(Script {
    call,
    operations,
    responses,
    ending
});

/// A method call on [`Context`].
#[derive(Debug, Clone)]
pub(crate) enum Operation {
    Get {
        table: String,
        key: Bytes,
    },
    Put {
        table: String,
        key: Bytes,
        document: Bytes,
    },
    Delete {
        table: String,
        key: Bytes,
    },
    Scan {
        table: String,
        start: Bytes,
        end: Option<Bytes>,
        limit: u64,
        reverse: bool,
    },
    Emit {
        stream: String,
        key: Option<Bytes>,
        value: Bytes,
    },
    Time,
    Index,
    Random,
    KeyedRandom,
}
variants!(Operation {
    1 Get { table, key },
    2 Put { table, key, document },
    3 Delete { table, key },
    4 Scan { table, start, end, limit, reverse },
    5 Emit { stream, key, value },
    6 Time {},
    7 Index {},
    8 Random {},
    9 KeyedRandom {},
});

/// The response to an [`Operation`].
#[derive(Debug, Default)]
pub(crate) struct Response {
    pub(crate) document: Option<Bytes>,
    pub(crate) pairs: Vec<Pair>,
    pub(crate) number: u64,
}
record!(Response {
    document,
    pairs,
    number
});

impl Operation {
    /// Performs the operation, and appends the part of its result that an application can see to `responses`.
    pub(crate) fn perform(&self, context: &mut dyn Context, responses: &mut Vec<u8>) -> Result<Response, Misuse> {
        let result = self.response(context);
        match &result {
            Ok(response) => response.encode(responses),
            Err(Misuse::Failed(failure)) => failure.code().encode(responses),
            Err(Misuse::Stop(_)) => {}
        }
        result
    }

    fn response(&self, context: &mut dyn Context) -> Result<Response, Misuse> {
        let mut response = Response::default();
        match self {
            Operation::Get { table, key } => response.document = context.get(table, key)?,
            Operation::Put { table, key, document } => context.put(table, key, document)?,
            Operation::Delete { table, key } => context.delete(table, key)?,
            Operation::Scan {
                table,
                start,
                end,
                limit,
                reverse,
            } => response.pairs = context.scan(table, start, end.as_deref(), *limit as usize, *reverse)?,
            Operation::Emit { stream, key, value } => context.emit(stream, key.as_deref(), value)?,
            Operation::Time => response.number = context.time().0,
            Operation::Index => response.number = context.index().0,
            Operation::Random => response.number = context.random(),
            Operation::KeyedRandom => response.number = context.keyed_random(),
        }
        Ok(response)
    }
}

/// The outcome of a call.
#[derive(Debug, Clone)]
pub(crate) enum Ending {
    Done {
        reply: Bytes,
    },
    Refused {
        reply: Bytes,
    },
    Trapped,
    Panicked {
        message: String,
    },
    OutOfFuel,
    TooDeep,
    /// The call ended with the error of its latest failed operation.
    Misused,
    /// The host reported a failure that no operation had returned.
    Failed {
        failure: Failure,
    },
}
variants!(Ending {
    1 Done { reply },
    2 Refused { reply },
    3 Trapped {},
    4 Panicked { message },
    5 OutOfFuel {},
    6 TooDeep {},
    7 Misused {},
    8 Failed { failure },
});

/// Returns a hash of the called version and the call's arguments.
pub(crate) fn call_hash(manifest: &Manifest, call: Call<'_>) -> Hash {
    let mut bytes = manifest.application.to_bytes();
    manifest.version.encode(&mut bytes);
    let mut append = |kind: u8, name: &str, numbers: (u16, u16), parts: &[&[u8]]| {
        (kind, numbers).encode(&mut bytes);
        put_bytes(name.as_bytes(), &mut bytes);
        parts.iter().for_each(|part| put_bytes(part, &mut bytes));
    };
    match call {
        Call::Apply {
            command,
            version,
            payload,
        } => append(1, command, (version, 0), &[payload]),
        Call::Query { query, payload } => append(2, query, (0, 0), &[payload]),
        Call::Migrate {
            table,
            from,
            to,
            key,
            document,
        } => append(3, table, (from.0, to.0), &[key, document]),
    }
    hash(&bytes)
}

impl Input {
    pub(crate) fn apply(
        &self,
        machine: &mut crate::Machine,
        index: Index,
        world: &mut crate::World<'_>,
    ) -> Result<crate::Output, crate::Stop> {
        match self {
            Input::Entry { payload } => machine.apply(index, payload, world),
            Input::Skipped { payload, by, skip } => machine.skip(index, payload, *by, skip, world),
            Input::Members { voters, learners } => {
                machine.apply_members(index, voters.clone(), learners.clone());
                Ok(crate::Output::Void)
            }
        }
    }
}
