//! The size limit for an application's reply, which is the same for modules and native code.

use machine::apply::failure::Oversize;
use machine::{Misuse, Trap, limits};

/// Returns the reply if it is within the size limit.
///
/// # Errors
/// Returns a trap if the reply is too large.
pub(crate) fn bounded<T: AsRef<[u8]>>(reply: T) -> Result<T, Trap> {
    let bytes = reply.as_ref().len();
    if bytes <= limits::COMMAND_BYTES_MAX {
        return Ok(reply);
    }
    Err(Trap::Misuse(Misuse::Failed(
        Oversize::Reply { bytes: bytes as u64 }.failure(),
    )))
}
