//! Remainders of shape conversions.
//!
//! A row is stored in one shape. Its document in another shape is the conversion of the stored row, with that shape's
//! remainder applied. Reads apply a remainder unconditionally, so it survives a corrected conversion. Each write decides
//! which of its values are displaced.

use bytes::Bytes;

use super::schemas::{schema_of, without_violations};
use super::{Remainders, has_records, read_record};
use crate::command::buffer::{RowBuffer, RowId, attempt};
use crate::tables::model::remainders::Store;
use crate::tables::model::remainders::anchors::{has_capacity, is_detour};
use crate::tables::model::remainders::patch::{self, Item};
use crate::tables::model::remainders::rows::Remainder;
use crate::{ApplicationVersion, Feature, Misuse, Row, Shape};

/// A row's remainder in one store.
struct Slot<'a> {
    store: &'a Store,
    shape: Shape,
    remainder: Option<Remainder>,
}

impl Slot<'_> {
    /// Returns the remainder, unless a finalization has discarded it.
    fn live(&self) -> Option<&Remainder> {
        let is_discarded = |it: &Remainder| self.store.successor().is_some_and(|shape| it.covers.contains(&shape));
        self.remainder.as_ref().filter(|remainder| !is_discarded(remainder))
    }
}

/// The replacement of a stored row.
struct Write<'w> {
    at: RowId<'w>,
    stored: &'w Row,
    /// The stored row as the writer would read it, if it can be converted.
    before: Option<Row>,
    after: &'w Row,
    slots: &'w [Slot<'w>],
    /// The shapes whose documents this write brings up to date.
    covers: Vec<Shape>,
}

impl Remainders {
    /// Returns a stored row's document in `shape`, as `reader` reads it.
    pub(crate) fn read_as<'a>(
        &mut self,
        buffer: &mut RowBuffer<'a>,
        reader: &'a ApplicationVersion,
        at: RowId<'_>,
        row: &Row,
        shape: Shape,
    ) -> Result<Bytes, Misuse> {
        if row.shape == shape {
            return Ok(row.document.clone());
        }
        let slots = slots_except(buffer, at, Some(row.shape))?;
        Ok(self.restored_row(buffer, reader, at, row, shape, &slots)?.0)
    }

    /// Returns a stored row's document in `shape`, and the values of its remainder that can no longer be restored.
    fn restored_row<'a>(
        &mut self,
        buffer: &mut RowBuffer<'a>,
        reader: &'a ApplicationVersion,
        at: RowId<'_>,
        row: &Row,
        shape: Shape,
        slots: &[Slot<'_>],
    ) -> Result<(Bytes, Vec<Item>), Misuse> {
        let converted = if slots.is_empty() || !buffer.is_writable() || row.shape == shape {
            converted_row(buffer, reader, at, row, shape)?
        } else {
            self.converted_once(buffer, reader, at, row, shape)?
        };
        if slots.iter().all(|slot| slot.remainder.is_none()) {
            return Ok((converted, Vec::new()));
        }
        let (mut document, mut displaced) = (Some(converted.clone()), Vec::new());
        let slots = slots.iter().filter(|_| row.shape != shape);
        for slot in slots.clone().filter(|slot| slot.shape != shape) {
            if slot.live().is_some_and(|remainder| !remainder.covers.contains(&shape))
                && let Some(items) = attempt(self.translated_items(buffer, reader, at, row, shape, slot))?
            {
                document = patch::restore(document, &items, &mut Vec::new());
            }
        }
        for remainder in slots.filter(|slot| slot.shape == shape).filter_map(Slot::live) {
            let Some((from, anchor)) = remainder.anchor.clone() else {
                document = patch::restore(document, &remainder.items, &mut displaced);
                continue;
            };
            let mut before = attempt(converted_row(buffer, reader, at, &Row::new(from, anchor), shape))?;
            let mut actual = patch::restore(before.clone(), &remainder.items, &mut displaced);
            for detour in remainder.detours.iter().cloned() {
                if let Some(detour) = attempt(converted_row(buffer, reader, at, &Row::new(from, detour), shape))? {
                    let split = patch::split(actual.as_deref(), before.as_deref(), Some(&detour));
                    displaced.extend(split.displaced);
                    before = Some(detour);
                    actual = patch::restore(before.clone(), &split.kept, &mut displaced);
                }
            }
            let split = patch::split(actual.as_deref(), before.as_deref(), document.as_deref());
            displaced.extend(split.displaced);
            document = patch::restore(document, &split.kept, &mut displaced);
        }
        let mut document = document.unwrap_or_default();
        if let Some(schema) = schema_of(buffer, reader, at.table, shape) {
            document = without_violations(schema, converted, document, &mut displaced);
        }
        Ok((document, displaced))
    }

    /// Returns the effect that the remainder of a third shape has in `shape`. Without it, a version that follows a
    /// reverted one would read different values before and after the background conversion.
    fn translated_items<'a>(
        &mut self,
        buffer: &mut RowBuffer<'a>,
        reader: &'a ApplicationVersion,
        at: RowId<'_>,
        row: &Row,
        shape: Shape,
        slot: &Slot<'_>,
    ) -> Result<Vec<Item>, Misuse> {
        let plain = converted_row(buffer, reader, at, row, slot.shape)?;
        let (actual, _) = self.restored_row(buffer, reader, at, row, slot.shape, std::slice::from_ref(slot))?;
        let plain = converted_row(buffer, reader, at, &Row::new(slot.shape, plain), shape)?;
        let actual = converted_row(buffer, reader, at, &Row::new(slot.shape, actual), shape)?;
        Ok(patch::difference(Some(&actual), Some(&plain)))
    }

    /// Converts a stored row, unless this command has just done so.
    fn converted_once<'a>(
        &mut self,
        buffer: &mut RowBuffer<'a>,
        reader: &'a ApplicationVersion,
        at: RowId<'_>,
        row: &Row,
        shape: Shape,
    ) -> Result<Bytes, Misuse> {
        let version = reader.manifest.version;
        if let Some(known) = self.conversions.as_ref().and_then(|it| it.get(version, at, row, shape)) {
            return Ok(known);
        }
        let converted = converted_row(buffer, reader, at, row, shape)?;
        self.conversions
            .get_or_insert_default()
            .insert(version, at, row, Row::new(shape, converted.clone()));
        Ok(converted)
    }

    /// Updates a row's remainders so that they refer to `after`, which is about to replace the stored row. `converted`
    /// is `after` in another shape, if the caller has already computed that.
    pub(crate) fn rebase(
        &mut self,
        buffer: &mut RowBuffer<'_>,
        at: RowId<'_>,
        after: &Row,
        converted: Option<&Row>,
    ) -> Result<(), Misuse> {
        self.displace_reshaped_fields(buffer, at, after)?;
        let slots = slots_of(buffer, at)?;
        if slots.is_empty() {
            return Ok(());
        }
        let Some(stored) = buffer.row(at.id, at.key)? else {
            return Ok(());
        };
        let needs_update = |slot: &&Slot<'_>| {
            let is_previous = || stored.shape != after.shape && previous_reader(buffer, at.table, slot.shape).is_some();
            (slot.shape != after.shape && slot.store.successor().is_none())
                && (slot.remainder.is_some() || slot.shape == stored.shape || is_previous())
        };
        if !slots.iter().any(|slot| slot.remainder.is_some() || needs_update(&slot)) {
            return Ok(());
        }
        let (updated, obsolete): (Vec<_>, Vec<_>) = slots.iter().partition(needs_update);
        let read = attempt(self.restored_row(buffer, buffer.tables.version, at, &stored, after.shape, &slots))?;
        for slot in obsolete {
            if let Some(remainder) = slot.live().filter(|_| slot.shape == after.shape) {
                let displaced = read.as_ref().map_or(&remainder.items, |(_, displaced)| displaced);
                self.displace(buffer, at, at.table, slot.store.version, displaced)?;
            }
            if slot.remainder.is_some() {
                self.put_record::<Remainder>(buffer, slot.store, &Remainder::key(at.key), None)?;
            }
        }
        let write = Write {
            at,
            stored: &stored,
            before: read.map(|(document, _)| Row::new(after.shape, document)),
            after,
            slots: &slots,
            covers: updated.iter().map(|slot| slot.shape).chain([after.shape]).collect(),
        };
        (updated.into_iter()).try_for_each(|slot| self.update_slot(buffer, &write, slot, converted))
    }

    fn update_slot(
        &mut self,
        buffer: &mut RowBuffer<'_>,
        write: &Write<'_>,
        slot: &Slot<'_>,
        converted: Option<&Row>,
    ) -> Result<(), Misuse> {
        let at = write.at;
        let reader = (previous_reader(buffer, at.table, slot.shape)).unwrap_or(buffer.tables.version);
        let converted = converted.filter(|row| row.shape == slot.shape).unwrap_or(write.after);
        let after = attempt(converted_row(buffer, reader, at, converted, slot.shape))?;
        // Another version may convert differently, so every switch and revert invalidates the fingerprints.
        let application = buffer.tables.catalog.applications.get(buffer.application());
        let seed = (application.and_then(|it| it.history.last())).map_or(0, |(index, _)| index.0);
        let fingerprint = |remainder: &Remainder| {
            let after = after.as_ref().filter(|_| remainder.anchor.is_none())?;
            patch::fingerprint(after, &remainder.items, seed)
        };
        let is_intact = |it: &&Remainder| it.fingerprint.is_some() && it.fingerprint == fingerprint(it);
        let intact = slot
            .remainder
            .as_ref()
            .filter(|_| write.stored.shape == write.after.shape);
        let mut remainder = match intact.filter(is_intact) {
            Some(remainder) if remainder.is_rewritten => return Ok(()),
            Some(remainder) => remainder.clone(),
            None => self.next_remainder(buffer, reader, write, slot, after.as_ref())?,
        };
        remainder.fingerprint = fingerprint(&remainder);
        remainder.is_rewritten |= write.before.as_ref() != Some(write.after);
        remainder.covers.extend(&write.covers);
        remainder.covers.sort_unstable();
        remainder.covers.dedup();
        let remainder = Some(&remainder).filter(|remainder| !remainder.items.is_empty());
        if remainder.is_none() && slot.remainder.is_none() {
            return Ok(());
        }
        self.put_record(buffer, slot.store, &Remainder::key(at.key), remainder)
    }

    /// Returns the values that survive a write, and displaces the others. `after` is the conversion of the new row.
    fn next_remainder<'a>(
        &mut self,
        buffer: &mut RowBuffer<'a>,
        reader: &'a ApplicationVersion,
        write: &Write<'_>,
        slot: &Slot<'_>,
        after: Option<&Bytes>,
    ) -> Result<Remainder, Misuse> {
        let Write { at, stored, .. } = *write;
        let mut remainder = slot.remainder.clone().unwrap_or_default();
        let Some((actual, mut displaced)) =
            attempt(self.restored_row(buffer, reader, at, stored, slot.shape, write.slots))?
        else {
            let (shape, anchor) = remainder.anchor.get_or_insert((stored.shape, stored.document.clone()));
            let detours: Vec<&[u8]> = remainder.detours.iter().map(|it| &it[..]).collect();
            let (has_capacity, may_displace) = (
                has_capacity(&detours, &stored.document),
                buffer.tables.catalog.has(Feature::DisplacedDetours),
            );
            if *shape == stored.shape
                && (has_capacity || may_displace)
                && is_detour(anchor, &detours, &stored.document, &write.after.document)
            {
                if !has_capacity {
                    self.displace(buffer, at, at.table, slot.store.version, &remainder.items)?;
                    return Ok(Remainder::default());
                }
                remainder.detours.push(stored.document.clone());
            }
            return Ok(remainder);
        };
        remainder.detours.clear();
        let before = match &write.before {
            Some(before) if before == write.after => after.cloned(),
            Some(before) => attempt(converted_row(buffer, reader, at, before, slot.shape))?,
            None => None,
        };
        if let Some(anchor) = write.before.clone().filter(|_| before.is_none() || after.is_none()) {
            remainder.anchor = Some((anchor.shape, anchor.document));
            remainder.items = patch::difference(Some(&actual), before.as_deref());
        } else {
            let mut split = patch::split(Some(&actual), before.as_deref(), after.map(|it| &it[..]));
            let mut unrestorable = Vec::new();
            let merged = patch::restore(after.cloned(), &split.kept, &mut unrestorable);
            // Fields can depend on each other. If only some survive, check that the module still accepts the row.
            let is_mixed = !split.kept.is_empty() && !split.displaced.is_empty();
            let is_valid = match merged.map(|merged| Row::new(slot.shape, merged)) {
                Some(row) if is_mixed => attempt(converted_row(
                    buffer,
                    buffer.tables.version,
                    at,
                    &row,
                    write.after.shape,
                ))?
                .is_some(),
                Some(_) | None => before.is_some(),
            };
            if !is_valid || !unrestorable.is_empty() {
                displaced.append(&mut split.kept);
            }
            displaced.extend(split.displaced);
            (remainder.items, remainder.anchor) = (split.kept, None);
        }
        self.displace(buffer, at, at.table, slot.store.version, &displaced)?;
        Ok(remainder)
    }

    pub(crate) fn delete_remainders(&mut self, buffer: &mut RowBuffer<'_>, at: RowId<'_>) -> Result<(), Misuse> {
        for slot in slots_of(buffer, at)?.iter().filter(|slot| slot.remainder.is_some()) {
            self.put_record::<Remainder>(buffer, slot.store, &Remainder::key(at.key), None)?;
        }
        Ok(())
    }

    /// Displaces the values of a row's remainder that affect any of `fields`. Returns whether there were any, or `None`
    /// if the row has no remainder in `shape`.
    pub(crate) fn displace_fields(
        &mut self,
        buffer: &mut RowBuffer<'_>,
        at: RowId<'_>,
        shape: Shape,
        fields: &[String],
    ) -> Result<Option<bool>, Misuse> {
        let slots = slots_of(buffer, at)?;
        let mut slots = slots.iter().filter(|slot| slot.shape == shape);
        let Some((store, mut remainder)) = slots.find_map(|slot| Some((slot.store, slot.live()?.clone()))) else {
            return Ok(None);
        };
        let is_affected = |item: &mut Item| fields.iter().any(|field| item.overlaps(field));
        let displaced: Vec<Item> = remainder.items.extract_if(.., is_affected).collect();
        remainder.fingerprint = None;
        let remainder = Some(&remainder).filter(|remainder| !remainder.items.is_empty());
        self.put_record(buffer, store, &Remainder::key(at.key), remainder)?;
        self.displace(buffer, at, at.table, store.version, &displaced)?;
        Ok(Some(!displaced.is_empty()))
    }

    /// Returns the values that a stored row has in `shape`, and that the active version's document does not contain.
    /// Fails only if the active version cannot read the row.
    pub(crate) fn values_only_in(
        &mut self,
        buffer: &mut RowBuffer<'_>,
        at: RowId<'_>,
        row: &Row,
        shape: Shape,
    ) -> Result<Vec<Item>, Misuse> {
        let (_, active) = buffer.tables.find(at.table)?;
        let reader = previous_reader(buffer, at.table, shape).unwrap_or(buffer.tables.version);
        let current = Row::new(active, self.in_shape(buffer, at, row, active)?);
        let converted = attempt(converted_row(buffer, reader, at, &current, shape))?;
        let actual = attempt(self.read_as(buffer, reader, at, row, shape))?;
        Ok(patch::difference(actual.as_deref(), converted.as_deref()))
    }

    /// Returns the values that reverted versions wrote to a row, whether or not it has been converted back yet.
    pub(crate) fn reverted_values<'a>(
        &mut self,
        buffer: &mut RowBuffer<'a>,
        at: RowId<'_>,
    ) -> Result<Vec<(&'a Store, Vec<Item>)>, Misuse> {
        let active = buffer.tables.version.manifest.table(at.table).map(|spec| spec.shape);
        let mut values = Vec::new();
        for Slot {
            store,
            shape,
            remainder,
        } in slots_of(buffer, at)?
        {
            if Some(shape) == active || store.successor().is_some() {
                continue;
            }
            if let Some(remainder) = remainder {
                values.push((store, remainder.items));
            } else if let Some(row) = buffer.row(at.id, at.key)?.filter(|row| row.shape == shape) {
                values.extend(attempt(self.values_only_in(buffer, at, &row, shape))?.map(|items| (store, items)));
            }
        }
        Ok(values)
    }
}

fn slots_of<'a>(buffer: &RowBuffer<'a>, at: RowId<'_>) -> Result<Vec<Slot<'a>>, Misuse> {
    slots_except(buffer, at, None)
}

/// Omits the lookup for the shape `stored`, because a row has no remainder in the shape in which it is stored.
fn slots_except<'a>(buffer: &RowBuffer<'a>, at: RowId<'_>, stored: Option<Shape>) -> Result<Vec<Slot<'a>>, Misuse> {
    let mut slots = Vec::new();
    for store in buffer.stores().iter().filter(|store| store.rows_of() == Some(at.id)) {
        if let Some(shape) = store.shape() {
            let remainder = if Some(shape) != stored && has_records(buffer, store)? {
                read_record(buffer, store, &Remainder::key(at.key))?
            } else {
                None
            };
            slots.push(Slot {
                store,
                shape,
                remainder,
            });
        }
    }
    Ok(slots)
}

fn converted_row<'a>(
    buffer: &mut RowBuffer<'a>,
    reader: &'a ApplicationVersion,
    at: RowId<'_>,
    row: &Row,
    shape: Shape,
) -> Result<Bytes, Misuse> {
    if row.shape == shape {
        return Ok(row.document.clone());
    }
    buffer.convert(reader, at.table, at.key, &row.document, row.shape, shape)
}

/// Returns the version that a revert would restore, if it reads the table in `shape`.
fn previous_reader<'a>(buffer: &RowBuffer<'a>, table: &str, shape: Shape) -> Option<&'a ApplicationVersion> {
    let before = buffer.tables.before;
    before.filter(|before| before.manifest.table(table).is_some_and(|spec| spec.shape == shape))
}
