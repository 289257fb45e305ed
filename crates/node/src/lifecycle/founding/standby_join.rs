//! The join of a node whose superseded data has been set aside. The notice that it has retained leads it to the new epoch.

use environment::Environment;
use machine::standby::{Era, Supersession};
use store::format::supersession::{self, STANDBY_JOIN_FILE};

use crate::lifecycle::node::{Config, StartError};
use crate::state::lifecycle::remove_marker;

/// Returns the era of the promotion, if the node has yet to join.
pub fn era(config: &Config, environment: &Environment) -> Result<Option<Era>, StartError> {
    Ok(notice(config, environment)?.map(|notice| notice.era))
}

fn notice(config: &Config, environment: &Environment) -> Result<Option<Supersession>, StartError> {
    supersession::read(&*environment.disk, &config.data.join(STANDBY_JOIN_FILE)).map_err(StartError::store)
}

/// Makes the node join as a standby, whatever its flags say.
pub fn configure(config: &mut Config, environment: &Environment) -> Result<(), StartError> {
    let Some(notice) = notice(config, environment)? else {
        return Ok(());
    };
    config.join.extend(notice.voters);
    config.bootstrap = false;
    config.standby = true;
    if config.join.is_empty() {
        let reason = "this node must rejoin its cluster, but knows no member: pass a member's peer address (--join)";
        return Err(StartError::FoundingRefused(reason.to_owned()));
    }
    Ok(())
}

/// Deletes the notice after the node has stored its new identity.
pub fn finish(config: &Config, environment: &Environment) -> Result<(), StartError> {
    remove_marker(&*environment.disk, &config.data, STANDBY_JOIN_FILE).map_err(StartError::store)
}
