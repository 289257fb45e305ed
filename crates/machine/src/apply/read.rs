//! Gets, scans and application queries, as of the applied index.

use crate::command::context::{CommandContext, Entropy};
use crate::command::run::trap_failure;
use crate::command::tables::Tables;
use crate::command::write_path::WritePath;
use crate::tables::feeds;
use crate::{
    Applications, Call, CallError, CallOutcome, Context, EXPIRY, Machine, Misuse, Read, ReadError, ReadValue,
    StateRead, TIMERS, TimeMs, limits,
};

impl Machine {
    /// Serves a read. Documents are converted from their stored shape to the active version's shape.
    ///
    /// # Errors
    /// See [`ReadError`].
    pub fn read(
        &self,
        read: &Read,
        state: &dyn StateRead,
        applications: &mut dyn Applications,
        converter: &mut dyn Applications,
    ) -> Result<ReadValue, ReadError> {
        let (value, _) = self.read_at(self.time(), None, read, state, applications, converter);
        value
    }

    /// Serves a read like [`Machine::read`], and also hides the rows that expire between log time and `now`. The second
    /// value is true if it hid such a row: the result is then not linearizable, because a command that is in flight may
    /// still renew the row. With `random`, queries at the same index draw different numbers.
    pub fn read_at(
        &self,
        now: TimeMs,
        random: Option<&dyn Fn() -> u64>,
        read: &Read,
        state: &dyn StateRead,
        applications: &mut dyn Applications,
        converter: &mut dyn Applications,
    ) -> (Result<ReadValue, ReadError>, bool) {
        let (read, layout) = match read {
            Read::InLayout { read, layout } => (&**read, Some(layout)),
            _ => (read, None),
        };
        if let Some(archived) = crate::apps::archive::serve_read(read, state) {
            return (archived, false);
        }
        let (Read::Get { application, .. }
        | Read::Scan { application, .. }
        | Read::Feed { application, .. }
        | Read::Usage { application }
        | Read::Remainders { application, .. }
        | Read::FailedImports { application, .. }
        | Read::Query { application, .. }
        | Read::QueryWithRetainedTable { application, .. }) = read
        else {
            return (self.read_without_application(read, state), false);
        };
        let restored = self.catalog.with_retained_table(read);
        let Some(tables) = Tables::of(restored.as_ref().unwrap_or(&*self.catalog), application) else {
            return (Err(self.catalog.inactive_read_error(application)), false);
        };
        if let Read::FailedImports { table, rows, .. } = read {
            let failed = self.failed_imports(&tables, (table, rows), state, converter);
            return (failed.map_err(|stop| read_misuse(Misuse::Stop(stop))), false);
        }
        let tables = match layout {
            Some(layout) => match self.catalog.tables_for_read(tables, read, layout, state) {
                Ok(tables) => tables,
                Err(error) => return (Err(error), false),
            },
            None => tables,
        };
        if let Some(timers) = self.list_timers(read, state) {
            return (timers.map_err(|error| read_misuse(error.into())), false);
        }
        // Return an expiry time even if it has passed. The caller has just read the row, and if the row has expired
        // since, the caller would interpret an empty result as "never expires".
        let is_expiry = matches!(read, Read::Get { table, .. } if table.starts_with(EXPIRY));
        let now = if is_expiry { TimeMs(0) } else { now.max(self.time()) };
        let mut path = WritePath::read_only(&tables, state, converter, self.time(), self.applied());
        let entropy = random.map_or(Entropy::Secret, Entropy::Node);
        path.buffer.hide_expired_at(now);
        let mut value = self.read_in(&mut path, entropy, application, read, state, applications);
        if path.buffer.has_skipped_too_much() {
            let reason = "the scanned range has too many expired rows that are not deleted yet: retry later, or scan a narrower range";
            value = Err(ReadError::Unavailable(reason.to_owned()));
        }
        let is_ahead_of_log = path.buffer.is_ahead_of_log();
        drop(path);
        applications.end_entry();
        converter.end_entry();
        (value, is_ahead_of_log)
    }

    /// Updates `copy` so that it serves `read` as this state machine does now. The cost does not depend on the state's size,
    /// except for [`Read::Usage`].
    pub fn copy_for_read(&self, read: &Read, copy: &mut Machine) {
        self.copy_position(copy);
        match read {
            Read::InLayout { read, .. } => self.copy_for_read(read, copy),
            Read::Usage { .. } => copy.usage.clone_from(&self.usage),
            Read::RequestKey { .. } => copy.request_keys.clone_from(&self.request_keys),
            Read::Get { .. }
            | Read::Scan { .. }
            | Read::Feed { .. }
            | Read::Remainders { .. }
            | Read::FailedImports { .. }
            | Read::Query { .. }
            | Read::QueryWithRetainedTable { .. } => {}
        }
    }

    fn read_without_application(&self, read: &Read, state: &dyn StateRead) -> Result<ReadValue, ReadError> {
        let Read::RequestKey { id, holder } = read else {
            return Err(nested_layout());
        };
        let unavailable = |error: crate::StateError| ReadError::Unavailable(error.to_string());
        let record = self.find_key(*id, state).map_err(unavailable)?;
        let obstacle = self.key_obstacle_for(crate::DOCUMENTS, || *holder, state);
        match obstacle.map_err(unavailable)?.filter(|_| record.is_none()) {
            Some(obstacle) => Err(ReadError::Failed(obstacle.into())),
            None => Ok(ReadValue::Document(record.map(|_| bytes::Bytes::new()))),
        }
    }

    /// Responds to a scan of failed timers or of expiry times. Returns `None` for any other read.
    fn list_timers(&self, read: &Read, state: &dyn StateRead) -> Option<Result<ReadValue, crate::StateError>> {
        let Read::Scan {
            application,
            table,
            start,
            end: None,
            limit,
            reverse: false,
        } = read
        else {
            return None;
        };
        if table == crate::FAILED_TIMERS {
            return Some(crate::tables::timers::list_failed(state, application, start, *limit));
        }
        let name = table.strip_prefix(EXPIRY)?;
        let id = self.catalog.applications.get(application)?.tables.get(name)?;
        Some(crate::tables::timers::list_expiries(
            state,
            application,
            *id,
            start,
            *limit,
        ))
    }

    fn read_in(
        &self,
        path: &mut WritePath<'_>,
        entropy: Entropy<'_>,
        application: &str,
        read: &Read,
        state: &dyn StateRead,
        applications: &mut dyn Applications,
    ) -> Result<ReadValue, ReadError> {
        let tables = path.buffer.tables;
        match read {
            Read::Get { table, key, .. } => {
                require(tables, application, table)?;
                CommandContext::query(path, entropy)
                    .get(table, key)
                    .map(ReadValue::Document)
                    .map_err(read_misuse)
            }
            Read::Scan {
                table,
                start,
                end,
                limit,
                reverse,
                ..
            } => {
                require(tables, application, table)?;
                let limit = (*limit).min(limits::SCAN_ROWS_MAX);
                let page = path.scan_page(table, start, end.as_deref(), limit, *reverse);
                let (pairs, more) = page.map_err(read_misuse)?;
                Ok(ReadValue::Pairs { pairs, more })
            }
            Read::Feed {
                table, since, written, ..
            } => {
                require(tables, application, table)?;
                self.catalog.require_feed(application, table, *since)?;
                feeds::convert(path, table, written).map_err(|error| match error {
                    feeds::Unconverted::Current(misuse) => read_misuse(misuse),
                    feeds::Unconverted::Replaced => ReadError::ChangesTrimmed { table: table.clone() },
                })
            }
            Read::InLayout { .. } | Read::RequestKey { .. } | Read::FailedImports { .. } => {
                self.read_without_application(read, state)
            }
            Read::Usage { .. } => Ok(ReadValue::Usage(self.usage.of(application))),
            Read::Remainders { request, .. } => {
                let page = crate::tables::remainders::serve(&self.catalog, state, path, request);
                Ok(ReadValue::Remainders(Box::new(page.map_err(read_misuse)?)))
            }
            Read::Query { query, payload, .. } | Read::QueryWithRetainedTable { query, payload, .. } => {
                run_query(path, entropy, query, payload, applications)
            }
        }
    }
}

fn run_query(
    path: &mut WritePath<'_>,
    entropy: Entropy<'_>,
    query: &str,
    payload: &[u8],
    applications: &mut dyn Applications,
) -> Result<ReadValue, ReadError> {
    let tables = path.buffer.tables;
    let manifest = &tables.version.manifest;
    if !manifest.queries.iter().any(|name| name == query) {
        return Err(ReadError::UnknownQuery {
            application: manifest.application.clone(),
            query: query.to_owned(),
        });
    }
    let call = Call::Query { query, payload };
    match applications.call(
        manifest,
        &tables.version.code,
        call,
        &mut CommandContext::query(path, entropy),
    ) {
        Ok(CallOutcome::Done(reply)) => Ok(ReadValue::Reply(reply)),
        Ok(CallOutcome::Refused(reason)) => Ok(ReadValue::Refused(reason)),
        Ok(CallOutcome::Trapped(trap)) => Err(match trap_failure(trap, true) {
            Ok(failure) => ReadError::Failed(failure),
            Err(stop) => ReadError::Unavailable(stop.reason().to_owned()),
        }),
        Err(CallError::NotReady(reason) | CallError::Engine(reason)) => Err(ReadError::Unavailable(reason)),
    }
}

/// Checks that the active version has the table `name`, or the index if `name` has the form `TABLE/INDEX`.
fn require(tables: &Tables<'_>, application: &str, name: &str) -> Result<(), ReadError> {
    if name == TIMERS {
        return Ok(());
    }
    // A row's expiry time is read under its table's name with this prefix.
    let name = name.strip_prefix(EXPIRY).unwrap_or(name);
    let (table, index) = match name.split_once('/') {
        Some((table, index)) => (table, Some(index)),
        None => (name, None),
    };
    if tables.version.manifest.table(table).is_none() {
        let (application, table) = (application.to_owned(), table.to_owned());
        return Err(ReadError::UnknownTable { application, table });
    }
    let declared = tables.contract().into_iter().flat_map(|contract| &contract.indexes);
    let known: Vec<String> = declared
        .filter(|spec| spec.table == table)
        .map(|spec| spec.name.clone())
        .collect();
    match index.filter(|index| !known.iter().any(|known| known == index)) {
        None => Ok(()),
        Some(index) => Err(ReadError::UnknownIndex {
            table: table.to_owned(),
            index: index.to_owned(),
            known,
        }),
    }
}

fn nested_layout() -> ReadError {
    ReadError::Unavailable("a read names more than one layout".to_owned())
}

fn read_misuse(misuse: Misuse) -> ReadError {
    match misuse {
        Misuse::Failed(failure) => ReadError::Failed(failure),
        Misuse::Stop(stop) => ReadError::Unavailable(stop.reason().to_owned()),
    }
}
