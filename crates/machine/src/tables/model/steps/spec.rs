//! The declaration of a step.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::str::FromStr;

use bytes::Bytes;

use crate::manifest::{Error, is_name};
use crate::tables::model::json;
use crate::tables::model::moves::check_fields;
use crate::{limits, record, variants};

/// A named conversion between the tables of two layouts. Its functions convert one group of rows at a time.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct TableStep {
    /// The step's identity. An application runs each name once.
    pub name: String,
    /// The tables of the previous version.
    pub from: BTreeMap<String, Grouping>,
    /// The tables of the declaring version.
    pub to: BTreeMap<String, Grouping>,
    /// The tables that the functions may look up, each with pointers to the visible fields, or `None` for all fields.
    pub reads: BTreeMap<String, Option<Vec<String>>>,
    /// The complete jq programs for `up` and `down`, or `None` if the module has the functions.
    pub programs: Option<(String, String)>,
    /// The effect of this version on a detached step, or `None` for a step that begins and ends with its change.
    pub action: Option<StepAction>,
}
record!(TableStep {
    name,
    from,
    to,
    reads,
    programs,
    action
});

/// An event in the life of a detached step. Each one takes effect at the switch of a finalized upgrade.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StepAction {
    /// Starts the backfill, in place of any earlier one.
    Prepare,
    Switch,
    /// Returns to the old table, before or after the step's switch.
    Revert,
    Finalize,
}
variants!(StepAction { 1 Prepare {}, 2 Switch {}, 3 Revert {}, 4 Finalize {}, });

impl StepAction {
    pub const ALL: [StepAction; 4] = [
        StepAction::Prepare,
        StepAction::Switch,
        StepAction::Revert,
        StepAction::Finalize,
    ];

    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            StepAction::Prepare => "prepare",
            StepAction::Switch => "switch",
            StepAction::Revert => "revert",
            StepAction::Finalize => "finalize",
        }
    }
}

/// One of the two layouts of a step.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Layout {
    Old = 0,
    New = 1,
}

impl Layout {
    pub(crate) fn other(self) -> Layout {
        match self {
            Layout::Old => Layout::New,
            Layout::New => Layout::Old,
        }
    }

    /// Returns the name of the function that reads this layout.
    pub(crate) fn function(self) -> &'static str {
        match self {
            Layout::Old => "up",
            Layout::New => "down",
        }
    }
}

/// The rule that assigns a table's rows to groups.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Grouping {
    /// The group's id is the row's key.
    Key,
    /// The id is the part of the key before the first separator.
    Prefix { separator: String },
    /// The id is a string or a number in the document. A row without one forms a separate group.
    Field { pointer: String },
    /// The rows belong to no group, and several groups can produce the same row.
    Shared,
}
variants!(Grouping { 1 Key {}, 2 Prefix { separator }, 3 Field { pointer }, 4 Shared {}, });

impl Grouping {
    /// Returns the id of a row's group.
    pub(crate) fn id(&self, table: &str, key: &Bytes, document: &[u8]) -> Bytes {
        match self {
            Grouping::Key | Grouping::Shared => key.clone(),
            Grouping::Prefix { separator } => {
                let end = (0..key.len()).find(|at| key[*at..].starts_with(separator.as_bytes()));
                key.slice(..end.unwrap_or(key.len()))
            }
            Grouping::Field { pointer } => {
                let id = json::find(document, pointer)
                    .map(json::value)
                    .and_then(|value| match value.first()? {
                        b'-' | b'0'..=b'9' => Some(value.to_vec()),
                        _ => json::text(value).map(|text| text.into_owned()),
                    });
                // No UTF-8 text starts with this byte.
                let own = || [&[u8::MAX], table.as_bytes(), b"/", key].concat();
                id.filter(|id| id.len() <= limits::KEY_BYTES_MAX)
                    .unwrap_or_else(own)
                    .into()
            }
        }
    }

    /// Returns whether finding a group's rows requires an index.
    pub(crate) fn is_indexed(&self) -> bool {
        matches!(self, Grouping::Field { .. })
    }
}

impl FromStr for Grouping {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Grouping, Self::Err> {
        match text.split_once(':') {
            None if text == "key" => Ok(Grouping::Key),
            None if text == "shared" => Ok(Grouping::Shared),
            Some(("prefix", separator)) if !separator.is_empty() => Ok(Grouping::Prefix {
                separator: separator.to_owned(),
            }),
            Some(("field", field)) if !field.is_empty() => Ok(Grouping::Field {
                pointer: format!("/{}", field.strip_prefix('/').unwrap_or(field)),
            }),
            _ => Err("use `key`, `prefix:SEPARATOR`, `field:NAME` or `shared`"),
        }
    }
}

impl fmt::Display for Grouping {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Grouping::Key => formatter.write_str("key"),
            Grouping::Prefix { separator } => write!(formatter, "prefix:{separator}"),
            Grouping::Field { pointer } => write!(formatter, "field:{pointer}"),
            Grouping::Shared => formatter.write_str("shared"),
        }
    }
}

impl TableStep {
    pub(crate) fn tables(&self, layout: Layout) -> &BTreeMap<String, Grouping> {
        match layout {
            Layout::Old => &self.from,
            Layout::New => &self.to,
        }
    }

    pub(crate) fn is_shared(&self, layout: Layout, table: &str) -> bool {
        self.tables(layout).get(table) == Some(&Grouping::Shared)
    }

    pub(crate) fn may_look_up(&self, layout: Layout, table: &str) -> bool {
        self.reads.contains_key(table) || self.is_shared(layout, table)
    }

    /// Returns every table whose data the step can copy or quote.
    pub fn table_names(&self) -> impl Iterator<Item = &String> {
        self.from.keys().chain(self.to.keys()).chain(self.reads.keys())
    }

    /// Returns whether the steps differ at most in their functions and lookups.
    pub(crate) fn has_layouts_of(&self, other: &TableStep) -> bool {
        (&self.name, &self.from, &self.to) == (&other.name, &other.from, &other.to)
    }

    /// Returns the jq programs, each with its field in the manifest.
    pub(crate) fn jq_programs(&self) -> impl Iterator<Item = (&'static str, &str)> {
        self.programs
            .iter()
            .flat_map(|(up, down)| [("up", up.as_str()), ("down", down.as_str())])
    }

    /// Returns the kind and the name, for messages.
    #[must_use]
    pub fn title(&self) -> String {
        title(&self.name)
    }

    fn problem(&self) -> Option<String> {
        invalid_name(self.table_names().chain([&self.name])).or_else(|| self.layout_problem())
    }

    pub(crate) fn layout_problem(&self) -> Option<String> {
        if let Some(problem) = invalid_name(self.table_names()) {
            return Some(problem);
        }
        let own = BTreeMap::from([(self.name.clone(), Grouping::Key)]);
        if self.action.is_some() && (self.from != own || self.to != own || !self.reads.is_empty()) {
            return Some(
                "a step with an action can convert only the table that has its name, by key and without lookups"
                    .to_owned(),
            );
        }
        if self.from.values().any(|it| *it == Grouping::Shared) {
            return Some("only a table under `to` can be shared: list this one under `reads`".to_owned());
        }
        if self.from.is_empty() || self.to.values().all(|it| *it == Grouping::Shared) {
            return Some("`from` and `to` each require a table that is not shared".to_owned());
        }
        let grouping = self
            .from
            .values()
            .chain(self.to.values())
            .find_map(|grouping| match grouping {
                Grouping::Field { pointer } => check_fields(std::slice::from_ref(pointer)),
                Grouping::Prefix { separator } if !(1..=limits::NAME_BYTES_MAX).contains(&separator.len()) => {
                    Some(format!("a separator must have 1 to {} bytes", limits::NAME_BYTES_MAX))
                }
                _ => None,
            });
        grouping.or_else(|| self.reads.values().flatten().find_map(|fields| check_fields(fields)))
    }
}

/// Returns whether a step is part of a migration, whose name starts with a timestamp.
pub(crate) fn is_derived(step: &str) -> bool {
    step.starts_with(|it: char| it.is_ascii_digit())
}

pub(crate) fn title(step: &str) -> String {
    format!("{} {step}", if is_derived(step) { "migration" } else { "step" })
}

pub(crate) fn invalid_name<'n>(mut names: impl Iterator<Item = &'n String>) -> Option<String> {
    let name = names.find(|name| !is_name(name))?;
    Some(format!(
        "invalid name {name:?}: use characters from a-z 0-9 - _, starting with a letter"
    ))
}

/// Validates the steps that a version declares. Their tables need not exist, because a step may have been applied long ago.
pub(crate) fn check(steps: &[TableStep]) -> Result<(), Error> {
    let (mut names, max) = (BTreeSet::new(), limits::STEPS_MAX);
    if steps.len() > max {
        return Err(Error::new(
            "/steps",
            format!("{} steps exceed the limit of {max}", steps.len()),
        ));
    }
    for (position, step) in steps.iter().enumerate() {
        let duplicate = (!names.insert(&step.name)).then(|| "another step has the same name".to_owned());
        if let Some(problem) = step.problem().or(duplicate) {
            return Err(Error::new(
                format!("/steps/{position}"),
                format!("step {:?}: {problem}", step.name),
            ));
        }
    }
    Ok(())
}
