//! Safeguards of an upgrade: a rehearsal and data verification before the switch, and an automatic revert after it if
//! the new version traps, refuses too many commands, or is not confirmed.

use std::fmt;

use crate::formats::model::FormatOptions;
use crate::log::codec::{Codec, Error, Reader, put_varint};
use crate::{Contract, Failure, Feature, Index, RehearsalPlan, TableMove, TimeMs, limits, record, truncate_middle};

/// The safeguards requested in a plan. Each field is encoded with its own tag, so a binary that does not know a tag
/// parks instead of ignoring the field.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Safeguards {
    /// Tag 1: the milliseconds of log time after the switch within which the change must be confirmed or finalized.
    /// Otherwise, it is reverted.
    pub confirm_within_ms: Option<u64>,
    /// Tag 2: whether to revert at the first command on which the new version traps and the old one does not.
    pub revert_on_trap: bool,
    /// Tag 3: how many commands the new version may refuse that the old one would have applied. The next such refusal
    /// reverts the change.
    pub refusals_max: Option<u64>,
    /// Tag 4: the operator's reason for allowing breaking changes, such as dropping commands that clients may still
    /// send.
    pub allow_breaking: Option<String>,
    /// Tag 5: the rehearsal that the new version must pass before the switch.
    pub rehearse: Option<RehearsalPlan>,
    /// Tag 6: whether every stored row must survive a round trip through the new shape before the switch.
    pub verify_data: bool,
    /// The version's contract, which is stored with the version once it is planned.
    ///
    /// Its parts have separate tags: 7 (upcasts), 8 (events), 9 (schemas), 10 (declared differences), 12 (indexes), 13
    /// (moves), 14 (configuration), 15 (internal commands), 16 (endpoints), 17 (chains), 19 (row schemas),
    /// 21 (steps), 22 (history) and 23 (propagation of idempotency keys).
    pub contract: Option<Box<Contract>>,
    /// Tag 11: whether to record the cause of an automatic revert, retain the most informative rehearsal samples, and
    /// block the switch on any failure of only the new version, regardless of `differences_max`. Plans without this tag
    /// retain their original behavior.
    pub thorough: bool,
    /// Tag 18: whether the version replaces the new version of the application's open change.
    pub replace: bool,
    /// Tag 20: whether to switch without the default check of the stored rows.
    pub skip_scan: bool,
    /// Tag 24: the downcasts that the switch replaces, and the topics that streams continue from then on.
    pub formats: FormatOptions,
}

impl Safeguards {
    /// Returns whether no safeguard is set.
    #[must_use]
    pub fn is_none(&self) -> bool {
        *self == Safeguards::default()
    }

    /// Returns the feature with the highest level among those that the plan requires.
    pub(crate) fn needs(&self) -> Option<Feature> {
        let needs = [
            self.contract.as_deref().and_then(Contract::needs),
            self.differences_need(),
            self.replace.then_some(Feature::Replacements),
            self.skip_scan.then_some(Feature::RowChecks),
            (self.formats != FormatOptions::default()).then_some(Feature::StreamFormats),
        ];
        needs.into_iter().flatten().max_by_key(|feature| feature.level())
    }

    /// Returns the table moves that the version's contract declares.
    pub(crate) fn moves(&self) -> &[TableMove] {
        self.contract.as_ref().map_or(&[], |contract| &contract.moves)
    }

    pub(crate) fn steps(&self) -> &[crate::TableStep] {
        self.contract.as_ref().map_or(&[], |contract| &contract.steps)
    }

    /// Returns whether any safeguard can revert the change automatically.
    #[must_use]
    pub fn may_revert(&self) -> bool {
        self.confirm_within_ms.is_some() || self.revert_on_trap || self.refusals_max.is_some()
    }
}

impl Codec for Safeguards {
    fn encode(&self, out: &mut Vec<u8>) {
        let Safeguards {
            confirm_within_ms,
            revert_on_trap,
            refusals_max,
            allow_breaking,
            rehearse,
            verify_data,
            contract,
            thorough,
            replace,
            skip_scan,
            formats,
        } = self;
        let nothing = Contract::default();
        let parts = contract.as_deref().unwrap_or(&nothing);
        let fields = [
            (1, confirm_within_ms.as_ref().map(Codec::to_bytes)),
            (2, revert_on_trap.then(Vec::new)),
            (3, refusals_max.as_ref().map(Codec::to_bytes)),
            (4, allow_breaking.as_ref().map(Codec::to_bytes)),
            (5, rehearse.as_ref().map(Codec::to_bytes)),
            (6, verify_data.then(Vec::new)),
            (7, contract.as_ref().map(|contract| contract.of_commands().to_bytes())),
            (8, unless_default(&parts.events)),
            (9, unless_default(&parts.schemas)),
            (10, unless_default(&parts.differences)),
            (11, thorough.then(Vec::new)),
            (12, unless_default(&parts.indexes)),
            (13, unless_default(&parts.moves)),
            (14, unless_default(&parts.config)),
            (15, unless_default(&parts.internal)),
            (16, unless_default(&parts.endpoints)),
            (17, unless_default(&parts.chains)),
            (18, replace.then(Vec::new)),
            (19, unless_default(&parts.row_schemas)),
            (20, skip_scan.then(Vec::new)),
            (21, unless_default(&parts.steps)),
            (22, unless_default(&parts.history)),
            (23, parts.propagates_keys.then(Vec::new)),
            (24, unless_default(formats)),
        ];
        put_varint(fields.iter().filter(|(_, bytes)| bytes.is_some()).count() as u64, out);
        for (tag, bytes) in fields {
            if let Some(bytes) = bytes {
                put_varint(tag, out);
                out.extend(bytes);
            }
        }
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Error> {
        let mut safeguards = Safeguards::default();
        for _ in 0..reader.count()? {
            match reader.varint()? {
                1 => safeguards.confirm_within_ms = Some(reader.varint()?),
                2 => safeguards.revert_on_trap = true,
                3 => safeguards.refusals_max = Some(reader.varint()?),
                4 => safeguards.allow_breaking = Some(Codec::decode(reader)?),
                5 => safeguards.rehearse = Some(Codec::decode(reader)?),
                6 => safeguards.verify_data = true,
                7 => safeguards
                    .contract
                    .get_or_insert_default()
                    .set_commands(Codec::decode(reader)?),
                8 => safeguards.contract.get_or_insert_default().events = Codec::decode(reader)?,
                9 => safeguards.contract.get_or_insert_default().schemas = Codec::decode(reader)?,
                10 => safeguards.contract.get_or_insert_default().differences = Codec::decode(reader)?,
                11 => safeguards.thorough = true,
                12 => safeguards.contract.get_or_insert_default().indexes = Codec::decode(reader)?,
                13 => safeguards.contract.get_or_insert_default().moves = Codec::decode(reader)?,
                14 => safeguards.contract.get_or_insert_default().config = Codec::decode(reader)?,
                15 => safeguards.contract.get_or_insert_default().internal = Codec::decode(reader)?,
                16 => safeguards.contract.get_or_insert_default().endpoints = Codec::decode(reader)?,
                17 => safeguards.contract.get_or_insert_default().chains = Codec::decode(reader)?,
                18 => safeguards.replace = true,
                19 => safeguards.contract.get_or_insert_default().row_schemas = Codec::decode(reader)?,
                20 => safeguards.skip_scan = true,
                21 => safeguards.contract.get_or_insert_default().steps = Codec::decode(reader)?,
                22 => safeguards.contract.get_or_insert_default().history = Codec::decode(reader)?,
                23 => safeguards.contract.get_or_insert_default().propagates_keys = true,
                24 => safeguards.formats = Codec::decode(reader)?,
                number => return Err(reader.unknown("Safeguards", number)),
            }
        }
        Ok(safeguards)
    }
}

/// Encodes a part of a contract. Returns `None` if the part is empty, and is therefore omitted.
fn unless_default<T: Codec + Default + PartialEq>(part: &T) -> Option<Vec<u8>> {
    (*part != T::default()).then(|| part.to_bytes())
}

/// The safeguards of a change, and their current state.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct SafeguardState {
    /// The safeguards that the plan requested.
    pub safeguards: Safeguards,
    /// The log time at which the change is reverted, unless it is confirmed or ends first.
    pub deadline: Option<TimeMs>,
    /// The position at which the change was reverted automatically, if it was.
    pub reverted: Option<AutomaticRevert>,
    /// The number of commands that the new version refused and the old one would have applied. Counted only if
    /// `refusals_max` is set.
    pub refusals: u64,
    /// The cause of the automatic revert. Recorded only if the plan is `thorough`.
    pub cause: Option<RevertCause>,
}

impl Codec for SafeguardState {
    fn encode(&self, out: &mut Vec<u8>) {
        let SafeguardState {
            safeguards,
            deadline,
            reverted,
            refusals,
            cause,
        } = self;
        safeguards.encode(out);
        deadline.encode(out);
        reverted.encode(out);
        refusals.encode(out);
        // Omit the cause for other plans, so that their encoding is unchanged from before this field existed.
        if safeguards.thorough {
            cause.encode(out);
        }
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Error> {
        let safeguards = Safeguards::decode(reader)?;
        Ok(SafeguardState {
            deadline: Codec::decode(reader)?,
            reverted: Codec::decode(reader)?,
            refusals: Codec::decode(reader)?,
            cause: if safeguards.thorough {
                Codec::decode(reader)?
            } else {
                None
            },
            safeguards,
        })
    }
}

/// The position in the log at which a change was reverted automatically.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AutomaticRevert {
    /// The entry during which the revert happened.
    pub index: Index,
    /// The zero-based position of the first command in that entry that the old version ran again. It is 0 if the
    /// confirmation deadline passed.
    pub position: u64,
}
record!(AutomaticRevert { index, position });

/// The cause of an automatic revert. Like replies, the application's messages in it are identical on every node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RevertCause {
    /// Tag 1: the change was not confirmed within this many milliseconds of log time.
    Unconfirmed(u64),
    /// Tag 2: the new version failed on the named command, and the old one did not.
    Failed(String, Failure),
    /// Tag 3: the new version exceeded the refusal limit. Contains the command's name and the refusal.
    Refused(String, String),
}

impl RevertCause {
    pub(crate) fn failed(command: &str, failure: Failure) -> RevertCause {
        RevertCause::Failed(command.to_owned(), failure.shortened(limits::CAUSE_BYTES_MAX))
    }

    pub(crate) fn refused(command: &str, reply: &[u8]) -> RevertCause {
        let reply = truncate_middle(&String::from_utf8_lossy(reply), limits::CAUSE_BYTES_MAX);
        RevertCause::Refused(command.to_owned(), reply)
    }
}

/// The text is stored in change history, so it is frozen. Show it with [`crate::translate`].
impl fmt::Display for RevertCause {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            RevertCause::Unconfirmed(within_ms) => write!(formatter, "within {} s", within_ms.div_ceil(1000)),
            RevertCause::Failed(_, failure) => write!(formatter, "{}: {failure}", failure.code().name()),
            RevertCause::Refused(_, reply) => write!(formatter, "its reply: {reply}"),
        }
    }
}

impl Codec for RevertCause {
    fn encode(&self, out: &mut Vec<u8>) {
        match self {
            RevertCause::Unconfirmed(within_ms) => {
                put_varint(1, out);
                within_ms.encode(out);
            }
            RevertCause::Failed(command, failure) => {
                put_varint(2, out);
                command.encode(out);
                failure.encode(out);
            }
            RevertCause::Refused(command, reply) => {
                put_varint(3, out);
                command.encode(out);
                reply.encode(out);
            }
        }
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Error> {
        match reader.varint()? {
            1 => Ok(RevertCause::Unconfirmed(Codec::decode(reader)?)),
            2 => Ok(RevertCause::Failed(Codec::decode(reader)?, Codec::decode(reader)?)),
            3 => Ok(RevertCause::Refused(Codec::decode(reader)?, Codec::decode(reader)?)),
            number => Err(reader.unknown("RevertCause", number)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        CommandSchema, DeclaredDifference, Digest, Direction, EventContract, FailureCode, TableIndex, TableMove,
        Upcast, Version,
    };

    #[test]
    fn safeguards_round_trip_and_reject_unknown_tags() {
        for confirm_within_ms in [None, Some(0), Some(u64::MAX)] {
            for (revert_on_trap, refusals_max) in [(false, None), (true, None), (false, Some(0)), (true, Some(300))] {
                let safeguards = Safeguards {
                    confirm_within_ms,
                    revert_on_trap,
                    refusals_max,
                    allow_breaking: refusals_max.map(|max| format!("{max} reasons")),
                    rehearse: refusals_max.map(|commands| RehearsalPlan {
                        commands,
                        for_ms: 1,
                        one_in: 10,
                        differences_max: 2,
                        expected: vec!["rows:accounts/balance".parse().unwrap()],
                    }),
                    verify_data: revert_on_trap,
                    contract: revert_on_trap.then(|| {
                        Box::new(Contract {
                            steps: vec![crate::TableStep::default()],
                            history: crate::MigrationHistory {
                                migrations: vec![crate::DataMigration::default()],
                                ..Default::default()
                            },
                            transform: Some(Version(3)),
                            upcasts: vec![Upcast {
                                command: "transfer".into(),
                                from: 1,
                                to: 2,
                                program: ".".into(),
                            }],
                            events: EventContract {
                                versions: refusals_max
                                    .map(|_| ("ledger.transfers".into(), 2))
                                    .into_iter()
                                    .collect(),
                                downcasts: vec![],
                            },
                            schemas: confirm_within_ms
                                .map(|_| CommandSchema {
                                    command: "transfer".into(),
                                    version: 1,
                                    schema: "{}".into(),
                                    constraints: Digest([4; 32]),
                                })
                                .into_iter()
                                .collect(),
                            differences: refusals_max
                                .map(|most| DeclaredDifference {
                                    at: "rows:accounts/fee".parse().unwrap(),
                                    when: format!(".new < {most}"),
                                })
                                .into_iter()
                                .collect(),
                            internal: refusals_max.map(|_| "release".into()).into_iter().collect(),
                            row_schemas: [("accounts".into(), crate::RowSchema::new("{}".into()))].into(),
                            chains: refusals_max
                                .map(|_| ("accounts".into(), vec![crate::Shape(1)]))
                                .into_iter()
                                .collect(),
                            propagates_keys: refusals_max.is_some(),
                            endpoints: refusals_max.map(|_| "payments".into()).into_iter().collect(),
                            config: refusals_max.map_or_else(String::new, |most| format!("{{\"most\":{most}}}")),
                            moves: refusals_max
                                .map(|_| TableMove {
                                    from: "accounts".into(),
                                    to: "owners".into(),
                                    since: Version(2),
                                    forward: Direction::default(),
                                    back: Direction::default(),
                                })
                                .into_iter()
                                .collect(),
                            indexes: refusals_max
                                .map(|_| TableIndex {
                                    name: "owner".into(),
                                    table: "accounts".into(),
                                    fields: vec!["/owner".into()],
                                    unique: true,
                                })
                                .into_iter()
                                .collect(),
                        })
                    }),
                    thorough: refusals_max.is_some(),
                    replace: revert_on_trap,
                    skip_scan: revert_on_trap,
                    formats: FormatOptions {
                        continued: refusals_max
                            .iter()
                            .map(|it: &u64| (it.to_string(), "t".into()))
                            .collect(),
                        ..Default::default()
                    },
                };
                assert_eq!(Safeguards::from_bytes(&safeguards.to_bytes()), Ok(safeguards));
            }
        }
        assert_eq!(Safeguards::default().to_bytes(), [0]);
        assert!(matches!(
            Safeguards::from_bytes(&[1, 99]),
            Err(Error::Unknown { number: 99, .. })
        ));
    }

    #[test]
    fn revert_cause_is_encoded_only_when_thorough() {
        let causes = [
            RevertCause::Unconfirmed(600_000),
            RevertCause::failed(
                "put",
                Failure::new(FailureCode::Trapped, "x".repeat(limits::CAUSE_BYTES_MAX + 1)),
            ),
            RevertCause::refused("put", b"no \xff"),
        ];
        let before = SafeguardState::default();
        for cause in causes {
            let mut safeguard_state = SafeguardState {
                cause: Some(cause),
                ..SafeguardState::default()
            };
            assert_eq!(safeguard_state.to_bytes(), before.to_bytes());
            assert_eq!(safeguard_state.to_bytes(), [0; 4]);
            safeguard_state.safeguards.thorough = true;
            assert!(safeguard_state.to_bytes().len() < limits::CAUSE_BYTES_MAX + 100);
            assert_eq!(
                SafeguardState::from_bytes(&safeguard_state.to_bytes()),
                Ok(safeguard_state)
            );
        }
        assert!(matches!(
            RevertCause::from_bytes(&[4]),
            Err(Error::Unknown { number: 4, .. })
        ));
    }
}
