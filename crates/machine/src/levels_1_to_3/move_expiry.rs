//! A move that began below level 4 copies expiry times, instead of deriving them from all parts of a row.

use crate::command::context::CommandContext;
use crate::{Misuse, MoveProgram, StoredMove};

impl CommandContext<'_> {
    /// Copies a row's expiry time to the corresponding row in the other table of a move that began below level 4.
    pub(crate) fn copy_expiry(
        &mut self,
        one: &StoredMove,
        back: bool,
        key: &[u8],
        position: &[u8],
    ) -> Result<(), Misuse> {
        let (from, to) = one.sides(back);
        let is_part = matches!(one.direction(back).document, Some(MoveProgram::Pick { .. }));
        if !self.has_expiring(from.id) || (back && is_part) {
            return Ok(());
        }
        let at = self.expires_at(from.id, key)?;
        self.put_expiry(to.id, position, at)
    }
}
