//! The client that sets properties of resources.

use super::tally::{Set, property_of};
use crate::commands::demo::load::{Random, Sender};
use crate::commands::demo::resources::{SetProperty, resource_id};

/// Sends one command at a time until the load is stopped, and returns the commands in the order sent. Each command
/// picks a random resource, and sets this client's property on it to the command's number.
pub async fn send_sets(sender: Sender, resources: u32) -> Vec<Set> {
    let (mut random, mut sent) = (Random::of(sender.number), Vec::new());
    while !sender.is_stopped() {
        let resource = random.below(resources);
        let command = SetProperty {
            id: resource_id(resource),
            name: property_of(sender.number),
            value: sent.len().to_string(),
        };
        let end = sender.send("resources", "set", &command).await;
        sent.push(Set { resource, end });
    }
    sent
}
