//! Table moves within a command. Written rows are propagated forward to the tables of an upcoming version, or back to
//! the tables of the previous version.

mod partial;

use bytes::Bytes;

use super::{CommandContext, NoContext, Tables};
use crate::failure::UnmovedRow;
use crate::indexes::{News, Unfit};
use crate::json::{self, quoted};
use crate::moves::links::{self, Pair};
use crate::moves::{Direction, Moving, NoObject, Side, with_fields_of};
use crate::{
    ApplicationVersion, Applications, Call, CallOutcome, Cause, Failure, Miscast, Misuse, MoveProgram, NoDocument, Row,
    Shape, StoredMove, TRANSFORM, TableId, Trap, Unconverted, limits,
};

pub(super) use partial::PartChange;

/// One move in one direction.
#[derive(Clone, Copy)]
pub(crate) struct Course<'a> {
    pub(crate) moving: &'a Moving,
    /// The position of the move in `moving.moves`.
    pub(crate) number: usize,
    pub(crate) back: bool,
}

impl<'a> Course<'a> {
    fn one(self) -> &'a StoredMove {
        &self.moving.moves[self.number]
    }

    /// Returns the source and the target in this direction.
    fn sides(self) -> (Side<'a>, Side<'a>) {
        self.one().sides(self.back)
    }

    fn direction(self) -> &'a Direction {
        self.one().direction(self.back)
    }

    fn with(self, number: usize) -> Course<'a> {
        Course { number, ..self }
    }

    fn failed(self, key: &[u8], why: NoDocument) -> Misuse {
        let (from, to) = self.sides();
        let row = UnmovedRow {
            from: from.name.to_owned(),
            to: to.name.to_owned(),
            key: Bytes::copy_from_slice(key),
            why,
        };
        Misuse::Failed(Cause::Unmoved { row }.into())
    }

    fn said(self, key: &[u8], text: impl Into<String>) -> Misuse {
        let text = text.into();
        self.failed(key, NoDocument::Said { text })
    }
}

impl<'a> Tables<'a> {
    /// Returns whether writes are propagated back to the previous version, instead of forward to an upcoming one.
    fn carries_back(&self, moving: &Moving) -> bool {
        // A candidate that is tested before its switch must behave as it would after the switch.
        moving.switched || self.candidate.is_some()
    }

    /// Returns whether a move propagates this table's rows to another table.
    pub(super) fn carries(&self, table: TableId) -> bool {
        let is_source = |moving: &Moving| moving.is_source(table, self.carries_back(moving));
        self.moving().is_some_and(is_source)
    }
}

impl<'a> CommandContext<'a> {
    /// Propagates the command's writes through all moves.
    ///
    /// The resulting writes do not count towards the command's size limit. A failure to propagate forward is only
    /// recorded. A failure to propagate back fails the command, because every write must be revertible.
    pub(super) fn carry(&mut self) -> Result<(), Misuse> {
        let Some((moving, indexing)) = self.tables.moving().zip(self.indexing.as_mut()) else {
            return Ok(());
        };
        let mut moved = std::mem::take(&mut indexing.moved);
        moved.sort_unstable();
        moved.dedup();
        let back = self.tables.carries_back(moving);
        for (table, key) in &moved {
            for number in 0..moving.moves.len() {
                let course = Course { moving, number, back };
                if course.sides().0.id == *table {
                    self.carry_all(course, [key])?;
                }
            }
        }
        self.check_parts(moving)?;
        let news = self.indexing.iter().flat_map(|indexing| &indexing.moves);
        let clash = news.into_iter().find(|(_, news)| back && news.duplicates > 0);
        let Some((number, news)) = clash else {
            return Ok(());
        };
        let sample = news.samples.first();
        let key = sample.map(|sample| sample.key.clone()).unwrap_or_default();
        let text = sample.map_or_else(String::new, Unfit::to_string);
        let course = Course {
            moving,
            number: *number,
            back,
        };
        Err(course.said(&key, format!("another one would have its place there: {text}")))
    }

    /// Propagates the current state of the given rows through one move.
    pub(crate) fn carry_all<'k>(
        &mut self,
        course: Course<'a>,
        keys: impl IntoIterator<Item = &'k Bytes>,
    ) -> Result<(), Misuse> {
        let own = std::mem::take(&mut self.effects.bytes);
        let carried = keys.into_iter().try_for_each(|key| self.carry_row(course, key));
        let carried = carried.and_then(|()| {
            while let Some((number, key)) = self.indexing.as_mut().and_then(|indexing| indexing.again.pop()) {
                self.carry_row(course.with(number), &key)?;
            }
            self.index_writes(false)
        });
        self.effects.bytes = own;
        carried
    }

    fn carry_row(&mut self, course: Course<'a>, key: &[u8]) -> Result<(), Misuse> {
        let carried = match self.effects.bytes > limits::EFFECTS_BYTES_MAX {
            true => Err(course.said(key, "too much was written at once: write the row again, by itself")),
            false => self.try_carry(course, key),
        };
        match carried {
            Err(misuse) if course.back => Err(misuse),
            Err(Misuse::Stop(stop)) => Err(Misuse::Stop(stop)),
            Err(Misuse::Failed(failure)) => {
                self.leave_out(course, key)?;
                self.note_moved(course, key, Some(&failure))
            }
            Ok(()) => self.note_moved(course, key, None),
        }
    }

    fn try_carry(&mut self, course: Course<'a>, key: &[u8]) -> Result<(), Misuse> {
        let document = self.document_at(course, !course.back, self.tables.version, key)?;
        if !course.one().is_linked {
            return self.put_moved(course, (key, document), key);
        }
        let place = match &document {
            Some(document) => self.place(course, key, document)?,
            None => None,
        };
        let before = self.partner(course, key)?;
        if before != place {
            if let Some(before) = before {
                self.vacate(course, key, &before)?;
            }
            if let Some(place) = &place {
                if let Some((_, rival)) = self.rival(course, place)? {
                    let news = self.news_of(course);
                    news.duplicates += 1;
                    news.tell(Unfit {
                        key: Bytes::copy_from_slice(key),
                        like: Some(rival),
                        why: String::new(),
                    });
                }
                self.link(course, (key, place), true);
            }
        }
        match place {
            Some(place) => self.put_moved(course, (key, document), &place),
            None => Ok(()),
        }
    }

    /// Removes a row from its target key `place`.
    fn vacate(&mut self, course: Course<'a>, key: &[u8], place: &[u8]) -> Result<(), Misuse> {
        self.link(course, (key, place), false);
        let Some(rival) = self.rival(course, place)? else {
            return self.put_moved(course, (key, None), place);
        };
        // The conflicting row now has one competitor fewer for the key, so it is propagated again.
        let news = self.news_of(course);
        news.duplicates -= 1;
        news.forget(key);
        self.indexing.get_or_insert_default().again.push(rival);
        Ok(())
    }

    /// Removes the earlier result of a row that can no longer be moved. Otherwise, the stale result would appear to be
    /// current.
    fn leave_out(&mut self, course: Course<'a>, key: &[u8]) -> Result<(), Misuse> {
        let left = match course.one().is_linked {
            false => self.put_moved(course, (key, None), key),
            true => match self.partner(course, key)? {
                Some(place) => self.vacate(course, key, &place),
                None => Ok(()),
            },
        };
        match left {
            Err(Misuse::Failed(_)) => Ok(()),
            left => left,
        }
    }

    /// Writes a row's result to the target key `place`. `document` is `None` if the source row was deleted.
    fn put_moved(
        &mut self,
        course: Course<'a>,
        (key, document): (&[u8], Option<Bytes>),
        place: &[u8],
    ) -> Result<(), Misuse> {
        if place.is_empty() || place.len() > limits::KEY_BYTES_MAX {
            let (bytes, most) = (place.len(), limits::KEY_BYTES_MAX);
            return Err(course.said(
                key,
                format!("its key there would have {bytes} bytes: 1 to {most} are allowed"),
            ));
        }
        self.note_part(course, (key, place), document.is_some())?;
        let (_, target) = course.sides();
        // The reader is the version that owns the target table.
        let reader = self
            .tables
            .before
            .filter(|_| course.back)
            .unwrap_or(self.tables.version);
        let lies = self.document_at(course, course.back, reader, place)?;
        let sources = course.moving.moves.iter().map(|one| one.sides(course.back).1.id);
        let is_alone = sources.filter(|id| *id == target.id).count() == 1;
        let document = match &course.direction().document {
            None => document,
            // No other move contributes to the target row.
            Some(_) if document.is_none() && is_alone => None,
            Some(program) => self.make(course, program, (key, document.as_deref()), lies.as_deref())?,
        };
        if document == lies {
            return self.carry_expiry(course.one(), course.back, (key, place));
        }
        if let Some(document) = document
            .as_ref()
            .filter(|document| document.len() > limits::DOCUMENT_BYTES_MAX)
        {
            let bytes = document.len() as u64;
            return Err(course.failed(key, NoDocument::TooLarge { bytes }));
        }
        self.effects.bytes += place.len() + document.as_ref().map_or(0, Bytes::len);
        let document = match document {
            Some(document) if course.back => Some(self.in_later_shape(course, place, document, false)?),
            document => document,
        };
        let shape = target.shape;
        let row = document.map(|document| Row { shape, document });
        self.effects.writes.insert(target.id, place, row);
        self.note_indexed(target.id, place);
        self.carry_expiry(course.one(), course.back, (key, place))
    }

    /// Reads a row on one side of a move, in that side's shape. A row on the old side is then converted to the new
    /// version's shape.
    fn document_at(
        &mut self,
        course: Course<'a>,
        is_before: bool,
        reader: &'a ApplicationVersion,
        key: &[u8],
    ) -> Result<Option<Bytes>, Misuse> {
        let (before, after) = course.one().sides(false);
        let side = if is_before { before } else { after };
        let Some(row) = self.row(side.id, key)? else {
            return Ok(None);
        };
        let document = match row.shape == side.shape {
            true => row.document,
            false => self.convert(reader, side.name, key, &row.document, (row.shape, side.shape))?,
        };
        match is_before {
            true => self.in_later_shape(course, key, document, true).map(Some),
            false => Ok(Some(document)),
        }
    }

    /// Converts a document of the old side to the new version's shape if `up` is set, and back otherwise.
    fn in_later_shape(&mut self, course: Course<'a>, key: &[u8], document: Bytes, up: bool) -> Result<Bytes, Misuse> {
        let one = course.one();
        if !one.is_converted {
            return Ok(document);
        }
        let shapes = if up {
            (one.from_shape, one.to_shape)
        } else {
            (one.to_shape, one.from_shape)
        };
        let version = self.tables.other(course.moving.to);
        self.convert_by(version, &one.spec.to, key, &document, shapes)
    }

    /// Returns a row's key in the target table, or `None` if the key program filters the row out.
    fn place(&mut self, course: Course<'a>, key: &[u8], document: &Bytes) -> Result<Option<Bytes>, Misuse> {
        let Some(program) = &course.direction().key else {
            return Ok(Some(Bytes::copy_from_slice(key)));
        };
        let question = question(key, Some(document), None);
        let Some(said) = self.ask_program(course, key, program, question)? else {
            return Ok(None);
        };
        match json::text(said.trim_ascii()) {
            Some(place) => Ok(Some(Bytes::from(place.into_owned()))),
            None => {
                let said = String::from_utf8_lossy(&said);
                Err(course.said(key, format!("its key there is to be a text or null, and is {said}")))
            }
        }
    }

    /// Computes the target document from the source document and the existing target document `existing`. Returns
    /// `None` if the target row should not exist.
    fn make(
        &mut self,
        course: Course<'a>,
        program: &MoveProgram,
        (key, document): (&[u8], Option<&[u8]>),
        lies: Option<&[u8]>,
    ) -> Result<Option<Bytes>, Misuse> {
        let (base, fields, from) = match program {
            MoveProgram::Pick { fields } => (lies, fields, document),
            MoveProgram::Keep { fields } => (document, fields, lies),
            MoveProgram::Jq { .. } | MoveProgram::Query { .. } => {
                return self.ask_program(course, key, program, question(key, document, Some(lies)));
            }
        };
        let is_part = matches!(program, MoveProgram::Pick { .. });
        let said = |why: NoObject| course.said(key, why.to_string());
        let way = (course.number, course.back);
        if let Some(field) = course.moving.left_behind(way, document).map_err(said)? {
            let why = format!(
                "no move takes along its field {field}: name it under `fields`, or make the document by a program"
            );
            return Err(course.said(key, why));
        }
        let made = with_fields_of(base, from, fields, is_part).map_err(said)?;
        let is_nothing = made == b"{}" && (base.is_none() || is_part);
        Ok((!is_nothing).then(|| made.into()))
    }

    /// Runs a move's program. Returns its output, or `None` if the output is null.
    fn ask_program(
        &mut self,
        course: Course<'a>,
        key: &[u8],
        program: &MoveProgram,
        question: Option<Vec<u8>>,
    ) -> Result<Option<Bytes>, Misuse> {
        let question =
            question.ok_or_else(|| course.said(key, "it is no JSON, or its key no text: no program can read it"))?;
        let (tables, to) = (self.tables, course.moving.to);
        let ran = match program {
            MoveProgram::Query { name } => tables
                .other(to)
                .map(|version| ask(version, self.converter, name, &question)),
            MoveProgram::Jq { text } => {
                let contract = tables.contract_of(to);
                let transform = contract.and_then(|contract| tables.catalog.transform_of(contract));
                transform.map(|transform| crate::transform(transform, self.converter, text, &question))
            }
            // These programs produce documents, not keys.
            MoveProgram::Pick { .. } | MoveProgram::Keep { .. } => None,
        };
        let nobody = || {
            let application = TRANSFORM.to_owned();
            Err(Miscast::Failed(NoDocument::NoTransform { application }))
        };
        match ran.unwrap_or_else(nobody) {
            Ok(document) if document.trim_ascii() == b"null" => Ok(None),
            Ok(document)
                if ["key", "document", "target"]
                    .iter()
                    .all(|name| json::member(&document, name).is_some()) =>
            {
                Err(course.said(
                    key,
                    "the program gives back all that went in: the row is `.document` of that",
                ))
            }
            Ok(document) => Ok(Some(document)),
            Err(Miscast::Stop(stop)) => Err(Misuse::Stop(stop)),
            Err(Miscast::Failed(why)) => Err(course.failed(key, why)),
        }
    }

    /// Returns the key to which this move has linked a row on the other side.
    fn partner(&self, course: Course<'_>, key: &[u8]) -> Result<Option<Bytes>, Misuse> {
        let mut pairs = self.pairs(course, key, course.back)?.into_iter();
        let ours = pairs.find(|pair| pair.number == course.number);
        Ok(ours.map(|pair| if course.back { pair.old } else { pair.new }))
    }

    /// Returns a source row that already occupies the target key `place` and conflicts with this move, together with
    /// its move's number.
    fn rival(&self, course: Course<'_>, place: &[u8]) -> Result<Option<(usize, Bytes)>, Misuse> {
        let mut pairs = self.pairs(course, place, !course.back)?.into_iter();
        let rival = pairs.find(|pair| course.moving.clash(pair.number, course.number));
        Ok(rival.map(|pair| (pair.number, if course.back { pair.new } else { pair.old })))
    }

    /// Returns the links of a row on the new side if `is_new` is set, and on the old side otherwise.
    fn pairs(&self, course: Course<'_>, key: &[u8], is_new: bool) -> Result<Vec<Pair>, Misuse> {
        let to = course.one().to;
        let range = match is_new {
            true => links::of_new_row(to, key),
            false => links::of_old_row(course.number, key),
        };
        let (found, _) = self.merged(course.moving.links, &range.start, Some(&range.end), PAIRS_MAX, false)?;
        let pair = |place: &Bytes| match is_new {
            true => Pair::by_new(to, key, place),
            false => Pair::by_old(course.number, key, place),
        };
        Ok(found.keys().map(pair).collect())
    }

    /// Adds or removes the link between a row and its key on the other side.
    fn link(&mut self, course: Course<'_>, (key, place): (&[u8], &[u8]), is_there: bool) {
        let (old, new) = if course.back { (place, key) } else { (key, place) };
        let pair = Pair {
            number: course.number,
            old: Bytes::copy_from_slice(old),
            new: Bytes::copy_from_slice(new),
        };
        for place in pair.places(course.one().to) {
            self.note_link(course.moving.links, &place, is_there);
        }
    }

    fn note_link(&mut self, links: TableId, place: &[u8], is_there: bool) {
        let row = is_there.then(|| Row {
            shape: Shape(0),
            document: Bytes::new(),
        });
        self.effects.bytes += place.len();
        self.effects.writes.insert(links, place, row);
    }

    /// Records whether a row was moved. `why` is the failure, if any.
    fn note_moved(&mut self, course: Course<'a>, key: &[u8], why: Option<&Failure>) -> Result<(), Misuse> {
        let news = self.indexing.iter().flat_map(|indexing| &indexing.moves);
        let is_clean = course.one().failed == 0 && news.into_iter().all(|(_, news)| news.failed == 0);
        if why.is_none() && (course.back || is_clean) {
            return Ok(());
        }
        let place = links::failed(course.number, key);
        let had_failed = self.row(course.moving.links, &place)?.is_some();
        if why.is_none() && !had_failed {
            return Ok(());
        }
        let indexing = self.indexing.get_or_insert_default();
        let news = indexing.moves.entry(course.number).or_default();
        news.failed += i64::from(why.is_some()) - i64::from(had_failed);
        if had_failed {
            news.forget(key);
        }
        if let Some(failure) = why {
            let why = match failure {
                Failure::Known(cause) => match &**cause {
                    Cause::Unmoved { row } => row.why.to_string(),
                    other => other.to_string(),
                },
                Failure::Told { text, .. } => text.clone(),
            };
            news.tell(Unfit {
                key: Bytes::copy_from_slice(key),
                like: None,
                why: Unconverted::new(Bytes::new(), why).why,
            });
        }
        self.note_link(course.moving.links, &place, why.is_some());
        Ok(())
    }

    /// Returns the counters for key conflicts. Conflicts are attributed to the first move that has the same target.
    fn news_of(&mut self, course: Course<'_>) -> &mut News {
        let first = (0..course.number).find(|first| course.moving.clash(*first, course.number));
        let indexing = self.indexing.get_or_insert_default();
        indexing.moves.entry(first.unwrap_or(course.number)).or_default()
    }
}

/// The maximum number of links read for one row. Each move can contribute one link.
const PAIRS_MAX: usize = limits::MOVES_MAX + 1;

/// Builds a program's JSON input. `target` is omitted for key programs. Returns `None` if the key is not UTF-8 or a
/// document is not JSON.
pub(super) fn question(key: &[u8], document: Option<&[u8]>, target: Option<Option<&[u8]>>) -> Option<Vec<u8>> {
    let mut question = format!("{{\"key\":{}", quoted(std::str::from_utf8(key).ok()?)).into_bytes();
    for (name, value) in [("document", Some(document)), ("target", target)] {
        let Some(value) = value else {
            continue;
        };
        let value = value.unwrap_or(b"null");
        if !json::is_one(value) {
            return None;
        }
        question.extend_from_slice(format!(",\"{name}\":").as_bytes());
        question.extend_from_slice(value);
    }
    question.push(b'}');
    Some(question)
}

/// Runs a version's query to produce a document, as [`crate::transform`] does for a jq program.
fn ask(
    version: &ApplicationVersion,
    applications: &mut dyn Applications,
    query: &str,
    question: &[u8],
) -> Result<Bytes, Miscast> {
    let payload = question;
    match applications.call(
        &version.manifest,
        &version.code,
        Call::Query { query, payload },
        &mut NoContext,
    ) {
        Ok(CallOutcome::Done(document)) => Ok(document),
        Ok(CallOutcome::Refused(why)) => Err(Miscast::said(String::from_utf8_lossy(&why))),
        Ok(CallOutcome::Trapped(Trap::Stop(stop) | Trap::Misuse(Misuse::Stop(stop)))) => Err(Miscast::Stop(stop)),
        Ok(CallOutcome::Trapped(trap)) => Err(Miscast::Failed(trap.into())),
        Err(error) => Err(Miscast::Stop(error.into())),
    }
}
