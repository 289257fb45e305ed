//! Principals, tokens and roles, and the evaluation of their grants.

use std::collections::{BTreeMap, BTreeSet};

use super::measured_map::MeasuredMap;
use super::{change, grant};
use crate::log::codec::{Codec, Error, Reader};
use crate::tables::model::json::quoted;
use crate::{
    Acl, AclOperation, AclResource, Action, ClusterId, Digest, Grant, NodeId, RequiredAcl, Right, TimeMs, limits,
    record,
};

/// The principal name of a client that presents no credentials.
pub const ANONYMOUS: &str = "anonymous";
/// The principal name of a client that has presented the secret from a member's data directory.
pub const OWNER: &str = "owner";

/// The identity of a client, as authenticated by the node that received the request.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct Caller {
    /// The principal's name.
    pub name: String,
    /// The groups that the identity provider or certificate asserts for the principal.
    pub groups: BTreeSet<String>,
    /// The token that the client presented, if this cluster issued it.
    pub token: Option<TokenId>,
    /// The node whose data directory secret the client presented.
    pub owner: Option<NodeId>,
}
record!(Caller {
    name,
    groups,
    token,
    owner
});

/// The value of [`Caller::owner`] that marks [`Caller::reverting`]. No node has this id.
const REVERTING: NodeId = NodeId(0);

impl Caller {
    /// Returns the principal that plans a takeover on behalf of `successor`, where an administrator has requested a
    /// revert. It has every right, and no credential authenticates it. It must not be used below level 3.
    #[must_use]
    pub fn reverting(successor: ClusterId) -> Caller {
        Caller {
            owner: Some(REVERTING),
            ..Caller::named(format!("revert by cluster {}", successor.name()))
        }
    }

    fn holders(&self) -> impl Iterator<Item = Holder> {
        let (name, groups) = (self.name.clone(), self.groups.iter().cloned());
        std::iter::once(Holder::Principal { name }).chain(groups.map(|name| Holder::Group { name }))
    }

    /// Returns the approximate encoded size in bytes.
    pub(crate) fn bytes(&self) -> usize {
        16 + self.name.len() + self.groups.iter().map(|group| group.len() + 2).sum::<usize>()
    }

    /// Returns the reason why this identity is invalid, or `None` if it is valid.
    #[must_use]
    pub fn validation_error(&self) -> Option<String> {
        let is_reserved = self.name == ANONYMOUS || self.name == OWNER;
        if is_reserved || change::check_principal(&self.name).is_err() {
            return Some(format!("invalid principal name {:?}", self.name));
        }
        let (bytes, max) = (self.bytes(), limits::CALLER_BYTES_MAX);
        (bytes > max).then(|| {
            let (name, groups) = (&self.name, self.groups.len());
            format!(
                "{name} belongs to {groups} groups, whose names total {bytes} bytes, which exceeds the limit of \
                 {max} bytes"
            )
        })
    }

    /// Returns the JSON representation that is passed to applications.
    pub(crate) fn to_json(&self) -> String {
        let groups: Vec<String> = self.groups.iter().map(|group| quoted(group)).collect();
        format!("{{\"name\":{},\"groups\":[{}]}}", quoted(&self.name), groups.join(","))
    }

    /// Creates a caller with only a name.
    #[must_use]
    pub fn named(name: impl Into<String>) -> Caller {
        Caller {
            name: name.into(),
            ..Caller::default()
        }
    }
}

/// A token's identifier: the first eight bytes of its hash. It is not secret.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct TokenId(pub u64);

impl TokenId {
    /// Returns the id of the token with this hash.
    #[must_use]
    pub fn of(hash: &Digest) -> TokenId {
        let first = hash.0.first_chunk().copied().unwrap_or_default();
        TokenId(u64::from_be_bytes(first))
    }

    /// Parses an id from 16 hexadecimal digits.
    #[must_use]
    pub fn read(name: &str) -> Option<TokenId> {
        let is_whole = name.len() == 16;
        let number = u64::from_str_radix(name, 16).ok();
        number.filter(|_| is_whole).map(TokenId)
    }
}

impl std::fmt::Display for TokenId {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "{:016x}", self.0)
    }
}

impl Codec for TokenId {
    fn encode(&self, out: &mut Vec<u8>) {
        self.0.encode(out);
    }
    fn decode(reader: &mut Reader<'_>) -> Result<Self, Error> {
        Codec::decode(reader).map(TokenId)
    }
}

/// The stored record of a token. Only the token's holder knows the token itself.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Token {
    /// The principal that the token authenticates.
    pub principal: String,
    /// The SHA-256 hash of the token.
    pub hash: Digest,
    /// The expiry time, which each node compares with its own clock. `None` if the token never expires.
    pub expires: Option<TimeMs>,
    /// The log time at which the token was created.
    pub created: TimeMs,
    /// The keys that verify the token when it is used as a SCRAM-SHA-256 password.
    pub scram: ScramKeys,
}
record!(Token {
    principal,
    hash,
    expires,
    created,
    scram
});

/// The keys that a server stores for a password (RFC 5802, section 3). They are not sufficient to authenticate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ScramKeys {
    /// The key that verifies the client's proof.
    pub stored: Digest,
    /// The key that signs the server's response.
    pub server: Digest,
}
record!(ScramKeys { stored, server });

/// The keys like [`ScramKeys`] for SCRAM-SHA-512. Each has 64 bytes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ScramSha512Keys {
    pub stored: bytes::Bytes,
    pub server: bytes::Bytes,
}
record!(ScramSha512Keys { stored, server });

/// A principal or group to which roles are assigned.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Holder {
    /// A principal.
    Principal { name: String },
    /// Every member of a group.
    Group { name: String },
}
crate::variants!(Holder {
    1 Principal { name },
    2 Group { name },
});

impl std::fmt::Display for Holder {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Holder::Principal { name } => formatter.write_str(name),
            Holder::Group { name } => write!(formatter, "group:{name}"),
        }
    }
}

impl Holder {
    /// Returns the name of the role that stores the grants made directly to this holder, such as Kafka ACLs.
    #[must_use]
    pub fn own_role(&self) -> String {
        format!("acl-{}", &Digest::of(&self.to_bytes()).to_string()[..32])
    }
}

impl From<&str> for Holder {
    fn from(text: &str) -> Holder {
        match text.strip_prefix("group:") {
            Some(name) => Holder::Group { name: name.to_owned() },
            None => Holder::Principal { name: text.to_owned() },
        }
    }
}

/// The cluster's replicated access control state.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Access {
    /// Whether permissions are enforced. If so, anonymous clients have only the roles assigned to them.
    pub required: bool,
    /// Custom roles, in addition to the built-in ones.
    pub roles: MeasuredMap<String, BTreeSet<Grant>>,
    /// The roles assigned to each holder.
    pub assignments: MeasuredMap<Holder, BTreeSet<String>>,
    /// The tokens that have not been revoked.
    pub tokens: MeasuredMap<TokenId, Token>,
    /// The voters whose owners recently reported that all administrator credentials are lost, with the time of each
    /// report.
    pub claims: BTreeMap<NodeId, TimeMs>,
    /// Whether a majority of the voters made such a report. The owner of any member can then create a new
    /// administrator.
    pub reclaimed: bool,
    /// The Kafka ACLs. They are stored and transferred separately, because the encoding of the other fields is frozen.
    pub acls: MeasuredMap<Holder, BTreeSet<Acl>>,
}

impl Codec for Access {
    fn encode(&self, out: &mut Vec<u8>) {
        self.required.encode(out);
        self.roles.encode(out);
        self.assignments.encode(out);
        self.tokens.encode(out);
        self.claims.encode(out);
        self.reclaimed.encode(out);
    }
    fn decode(reader: &mut Reader<'_>) -> Result<Self, Error> {
        Ok(Access {
            required: Codec::decode(reader)?,
            roles: Codec::decode(reader)?,
            assignments: Codec::decode(reader)?,
            tokens: Codec::decode(reader)?,
            claims: Codec::decode(reader)?,
            reclaimed: Codec::decode(reader)?,
            acls: MeasuredMap::default(),
        })
    }
}

/// The result of a permission check, with its reason.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict<'a> {
    /// A role permits the action.
    Granted {
        /// The holder to which the role is assigned.
        to: Holder,
        role: &'a str,
        /// The grant that matched.
        grant: &'a Grant,
    },
    /// A Kafka ACL of the holder `to` permits the action.
    Acl { to: &'a Holder, acl: &'a Acl },
    /// The caller owns a member's data directory, and the cluster has no usable administrator.
    Owner,
    /// No role permits the action.
    Denied,
    /// The caller's token was revoked.
    Revoked,
}

impl Verdict<'_> {
    /// Returns whether the action is permitted.
    #[must_use]
    pub fn is_allowed(&self) -> bool {
        matches!(self, Verdict::Granted { .. } | Verdict::Owner | Verdict::Acl { .. })
    }
}

impl Access {
    pub(crate) fn encoded_bytes(&self) -> usize {
        let maps = self.roles.encoded_bytes() + self.assignments.encoded_bytes() + self.tokens.encoded_bytes();
        let bytes = maps + self.claims.to_bytes().len() + 2 * size_of::<bool>();
        debug_assert_eq!(bytes, self.to_bytes().len());
        bytes
    }

    /// Returns the grants of a role, or `None` if the role does not exist.
    #[must_use]
    pub fn role(&self, name: &str) -> Option<&BTreeSet<Grant>> {
        self.roles.get(name).or_else(|| grant::built_in(name))
    }

    fn grants(&self, role: &str) -> impl Iterator<Item = &Grant> {
        self.role(role).into_iter().flatten()
    }

    /// Checks an action against the caller's roles, even if permissions are not enforced yet. A `caller` of `None` is
    /// anonymous.
    #[must_use]
    pub fn evaluate(&self, caller: Option<&Caller>, action: &Action<'_>) -> Verdict<'_> {
        let Some(caller) = caller else {
            return self.evaluate(Some(&Caller::named(ANONYMOUS)), action);
        };
        if caller.token.is_some_and(|token| !self.tokens.contains_key(&token)) {
            return Verdict::Revoked;
        }
        if caller.owner == Some(REVERTING) {
            return Verdict::Owner;
        }
        if caller.owner.is_some() {
            return if self.has_administrator() && !self.reclaimed {
                Verdict::Denied
            } else {
                Verdict::Owner
            };
        }
        match self.find_grant(caller, |grant| grant.covers(action)) {
            Verdict::Denied if !self.acls.is_empty() => self.evaluate_acls(caller, action).unwrap_or(Verdict::Denied),
            verdict => verdict,
        }
    }

    fn evaluate_acls(&self, caller: &Caller, action: &Action<'_>) -> Option<Verdict<'_>> {
        // A plain topic can have a name like that of a table's feed.
        let may_read = |of| {
            [Action::with(Right::Follow, of), Action::to_follow(of)]
                .iter()
                .any(|it| self.evaluate(Some(caller), it).is_allowed())
        };
        match (action.acl, action.right, action.of) {
            (RequiredAcl::Any, ..) => self.find_acl(caller, |_| true),
            (RequiredAcl::On(resource, name, operations), ..) => {
                let find = |operation: &_| self.find_acl(caller, |acl| acl.allows(resource, Some(name), *operation));
                operations.iter().map(find).reduce(Option::and)?
            }
            // An ACL on a group covers only the topics that the caller may read.
            (_, Right::Consume, Some(of)) if !may_read(of) => None,
            (RequiredAcl::OnGroup, ..) => self.find_acl(caller, |acl| {
                acl.allows(AclResource::Group, action.what, AclOperation::Describe)
            }),
            (RequiredAcl::OfRight, ..) => self.find_acl(caller, |acl| acl.covers_right(action)),
        }
    }

    fn find_acl(&self, caller: &Caller, is_wanted: impl Fn(&Acl) -> bool) -> Option<Verdict<'_>> {
        let every = (caller.name != ANONYMOUS).then(|| Holder::from(Acl::EVERY_PRINCIPAL));
        caller.holders().chain(every).find_map(|holder| {
            let (to, acls) = self.acls.get_key_value(&holder)?;
            acls.iter()
                .find(|acl| is_wanted(acl))
                .map(|acl| Verdict::Acl { to, acl })
        })
    }

    /// Returns whether the caller has the grant `see`, which every other grant only implies, or an ACL to describe `topic`.
    pub(crate) fn sees_explicitly(&self, caller: Option<&Caller>, topic: &str) -> bool {
        let anonymous = Caller::named(ANONYMOUS);
        let (caller, describe) = (
            caller.unwrap_or(&anonymous),
            Action::to_describe(AclResource::Topic, topic),
        );
        self.find_grant(caller, |grant| grant.right == Right::See).is_allowed()
            || self.evaluate_acls(caller, &describe).is_some()
    }

    fn find_grant(&self, caller: &Caller, is_wanted: impl Fn(&Grant) -> bool) -> Verdict<'_> {
        for to in caller.holders() {
            for role in self.assignments.get(&to).into_iter().flatten() {
                if let Some(grant) = self.grants(role).find(|grant| is_wanted(grant)) {
                    return Verdict::Granted { to, role, grant };
                }
            }
        }
        Verdict::Denied
    }

    /// Returns whether the caller may perform the action now. Everything is allowed while permissions are not enforced.
    #[must_use]
    pub fn allows(&self, caller: Option<&Caller>, action: &Action<'_>) -> bool {
        !self.required || self.evaluate(caller, action).is_allowed()
    }

    /// Merges another cluster's access state when this cluster takes over its clients. If `returns` is set, this
    /// cluster is resuming service, so its own outdated state is replaced instead.
    pub(crate) fn adopt(&mut self, other: Access, returns: bool) {
        let other = Access {
            claims: BTreeMap::new(),
            reclaimed: false,
            ..other
        };
        if returns {
            *self = other;
            return;
        }
        self.required |= other.required;
        self.roles.insert_all(&other.roles);
        self.tokens.insert_all(&other.tokens);
        for (to, roles) in other.assignments.iter() {
            self.assignments.add_to(to.clone(), roles.clone());
        }
    }

    /// Prepares the state for a new cluster that was copied from another one. The original cluster's tokens are
    /// invalidated, and the owner of the copy may create an administrator.
    pub(crate) fn forget_tokens(&mut self) {
        self.tokens = MeasuredMap::default();
        self.reclaimed = true;
    }

    /// Returns whether any holder has the `administer` right.
    #[must_use]
    pub fn has_administrator(&self) -> bool {
        let mut roles = self.assignments.values().flatten();
        roles.any(|role| self.grants(role).any(|grant| grant.right == Right::Administer))
            || self
                .acls
                .values()
                .flatten()
                .any(|acl| acl.covers_right(&Action::to(Right::Administer)))
    }
}

/// The name of the audit stream. It cannot collide with an application's streams, whose names start with the
/// application's name and a dot.
pub const AUDIT_STREAM: &str = "audit";

/// The client that requested an entry, and its address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Requester {
    /// The client's identity, or `None` if it is anonymous.
    pub caller: Option<Caller>,
    /// The client's address as seen by the receiving node. Informational only.
    pub from: String,
}
record!(Requester { caller, from });

impl Requester {
    /// Returns the principal's name.
    #[must_use]
    pub fn name(&self) -> &str {
        self.caller.as_ref().map_or(ANONYMOUS, |caller| &caller.name)
    }
}

/// The manifest text that distinguishes the built-in application from a user's application of the same name.
pub const DOCUMENTS_ABOUT: &str = "Collections of JSON documents, without code of one's own";
