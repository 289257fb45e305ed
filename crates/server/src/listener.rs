use environment::Environment;

use super::config::Address;
use super::error::Error;

/// Binds the address that the flag `flag` configures.
pub(super) async fn listen(
    environment: &Environment,
    flag: &'static str,
    address: &Address,
) -> Result<Box<dyn environment::Listener>, Error> {
    let bound = environment.network.bind(&address.to_string()).await;
    bound.map_err(|error| Error::Listen {
        flag,
        address: address.clone(),
        error,
    })
}
