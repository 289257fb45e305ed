//! The command generator that sets properties of resources.

use super::tally::{Set, property_of};
use crate::commands::demo::load::{End, NextCommand, Random, Script};
use crate::commands::demo::resources::{SetProperty, resource_id};

/// The command generator of one client. Each command picks a random resource, and sets this client's property on it to
/// the command's number.
pub struct Sets {
    client: usize,
    resources: u32,
    random: Random,
}

impl Sets {
    /// Creates the script for client number `client`, which chooses among `resources` resources.
    pub fn new(client: usize, resources: u32) -> Sets {
        Sets {
            client,
            resources,
            random: Random::of(client),
        }
    }
}

impl Script for Sets {
    type Sent = Set;
    const APPLICATION: &'static str = "resources";

    fn next(&mut self, number: usize) -> NextCommand<Set> {
        let resource = self.random.below(self.resources);
        let command = SetProperty {
            id: resource_id(resource),
            name: property_of(self.client),
            value: number.to_string(),
        };
        NextCommand {
            sent: Set {
                resource,
                end: End::Failed { unknown: true },
            },
            command: "set",
            payload: serde_json::to_vec(&command),
        }
    }

    fn record_outcome(sent: &mut Set, end: End) {
        sent.end = end;
    }
}
