//! Stops a node that has been removed from the cluster. The node learns of its removal from the log, or from a member
//! that it calls.

use machine::Index;

use super::Hands;

pub async fn run(hands: Hands) {
    let mut seen = Index::default();
    while hands.news(&mut seen).await {
        let catalog = hands.published.catalog();
        let told = match catalog.was_removed(hands.node) {
            true => Some(catalog.why_removed(hands.node)),
            false => hands.leader.peers().dismissed(),
        };
        if let Some(why) = told {
            hands.upkeep.condition().removed(&why);
            return;
        }
    }
}
