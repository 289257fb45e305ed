//! The writes to applications that handlers and other features share: commands, modules and changes.

mod changes;
mod commands;
mod modules;

pub(crate) use changes::{StepChange, StepResponse, parse_plan, plan, plan_entry, read_plan, step, step_named};
pub(crate) use commands::{Command, check_name, check_names, submit};
pub(crate) use modules::{Module, admit_module, store_module};
