//! Assembles a target row from parts that different source rows provide. Parts that copy fields can arrive and be
//! removed in any order.

use bytes::Bytes;

use super::{Imports, RowName, metadata};
use crate::migration::model::journal::RowImage;
use crate::migration::model::mapping::{MappedRow, Patch, PatchedRow};
use crate::{Misuse, MoveProgram, TransformFailure, limits};

impl Imports<'_> {
    /// Returns `target` with a part added or replaced. A row without a patch replaces the whole target row.
    pub(crate) fn apply_patch(&mut self, part: &MappedRow, target: PatchedRow) -> Result<PatchedRow, Misuse> {
        match &part.patch {
            Some(patch) => self.patch(&part.table, &part.key, patch, Some(&part.image), target),
            None => Ok(PatchedRow {
                image: Some(part.image.clone()),
                lacks_main_part: false,
            }),
        }
    }

    /// Returns `target` without the part that `patch` provided.
    pub(crate) fn remove_patch(
        &mut self,
        table: &str,
        key: &[u8],
        patch: &Patch,
        target: PatchedRow,
    ) -> Result<PatchedRow, Misuse> {
        if patch.is_only_part || target.image.is_none() {
            return Ok(PatchedRow::default());
        }
        self.patch(table, key, patch, None, target)
    }

    fn patch(
        &mut self,
        table: &str,
        key: &[u8],
        patch: &Patch,
        part: Option<&RowImage>,
        target: PatchedRow,
    ) -> Result<PatchedRow, Misuse> {
        let name = RowName {
            from: table,
            to: table,
            key: if patch.source_key.is_empty() {
                key
            } else {
                &patch.source_key
            },
        };
        let (_, shape) = self.tables.find(table)?;
        let existed = target.image.is_some();
        let mut expires_at = target.image.as_ref().and_then(|image| image.expires_at);
        let existing = match target.image {
            Some(image) if image.shape != shape => Some(self.convert_image(table, key, &image)?),
            image => image.map(|image| image.document),
        };
        let input = part.map(|part| &part.document[..]);
        let mut document = self.combine(name, &patch.program, input, existing.as_deref())?;
        if self.has_collections() {
            let origin = input.or(existing.as_deref()).unwrap_or_default();
            document = document.and_then(|row| metadata::complete_patched(row, origin));
        }
        let is_main = matches!(patch.program, MoveProgram::Keep { .. });
        let lacks_main_part = patch.has_main_part
            && if is_main {
                part.is_none()
            } else {
                target.lacks_main_part || !existed
            };
        if patch.has_main_part && !lacks_main_part && matches!(patch.program, MoveProgram::Pick { .. }) {
            document.get_or_insert(Bytes::from_static(b"{}"));
        }
        if patch.sets_expiry && (part.is_some() || is_main) {
            expires_at = part.and_then(|part| part.expires_at);
        }
        let Some(document) = document else {
            return Ok(PatchedRow::default());
        };
        if document.len() > limits::DOCUMENT_BYTES_MAX {
            let bytes = document.len() as u64;
            return Err(name.failed(TransformFailure::TooLarge { bytes }));
        }
        Ok(PatchedRow {
            image: Some(RowImage {
                shape,
                document,
                expires_at,
            }),
            lacks_main_part,
        })
    }
}
