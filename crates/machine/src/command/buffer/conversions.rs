//! Converts documents between shapes, without regard to their remainders.

use bytes::Bytes;

use super::RowBuffer;
use crate::outcome::failure::ConversionFailure;
use crate::{
    ApplicationVersion, Call, CallError, CallOutcome, Cause, Context, Index, Misuse, Pair, Shape, Stop, TimeMs, Trap,
    limits,
};

impl<'a> RowBuffer<'a> {
    /// Converts a document between two shapes, with the converter that `reader` would use. For a stored row, use
    /// `Remainders::read_as`, which also restores its remainder.
    pub(crate) fn convert(
        &mut self,
        reader: &'a ApplicationVersion,
        table: &str,
        key: &[u8],
        document: &[u8],
        mut from: Shape,
        to: Shape,
    ) -> Result<Bytes, Misuse> {
        let tables = self.tables;
        let version = tables.converter(reader, table, from, to);
        if version.is_none()
            && let Some(route) = tables
                .catalog
                .route(reader, tables.preferred_converter(), table, from, to)
        {
            let mut document = Bytes::copy_from_slice(document);
            for (version, next) in route {
                document = self.convert_by(Some(version), table, key, &document, from, next)?;
                from = next;
            }
            return Ok(document);
        }
        self.convert_by(version, table, key, document, from, to)
    }

    /// Converts a document with the version returned by `Tables::converter`. Fails if that is `None`.
    pub(crate) fn convert_by(
        &mut self,
        version: Option<&'a ApplicationVersion>,
        table: &str,
        key: &[u8],
        document: &[u8],
        mut from: Shape,
        to: Shape,
    ) -> Result<Bytes, Misuse> {
        let intermediate = version.and_then(|version| {
            let spec = version
                .manifest
                .table(table)
                .filter(|it| !it.converts_directly(from, to))?;
            spec.shapes_between(self.tables.catalog.contract_of(version), from, to)
        });
        let mut converted: Option<Bytes> = None;
        for next in intermediate.unwrap_or_default() {
            let document = converted.as_deref().unwrap_or(document);
            converted = Some(self.call_migrate(version, table, key, document, from, next)?);
            from = next;
        }
        self.call_migrate(version, table, key, converted.as_deref().unwrap_or(document), from, to)
    }

    /// Returns the name under which a version with a history is asked to convert between two neighboring shapes.
    fn migration_function(&self, version: &ApplicationVersion, table: &str, from: Shape, to: Shape) -> Option<String> {
        let contract = self
            .tables
            .catalog
            .contract_of(version)
            .filter(|it| from != to && !it.history.is_empty())?;
        let later = contract
            .chains
            .get(table)?
            .iter()
            .rev()
            .position(|it| *it == from.min(to))?;
        let direction = if from < to { "up" } else { "down" };
        Some(format!(
            "{}/{table}/{direction}",
            contract.history.row_migration(table, later)?.name
        ))
    }

    pub(crate) fn call_migrate(
        &mut self,
        version: Option<&'a ApplicationVersion>,
        table: &str,
        key: &[u8],
        document: &[u8],
        from: Shape,
        to: Shape,
    ) -> Result<Bytes, Misuse> {
        let failed = |why| Misuse::Failed(Cause::unconverted(table, key, from, to, why));
        let Some(version) = version else {
            return Err(failed(ConversionFailure::NoConverter));
        };
        let function = self.migration_function(version, table, from, to);
        let call = Call::Migrate {
            table: function.as_deref().unwrap_or(table),
            from,
            to,
            key,
            document,
        };
        match self
            .converter
            .call(&version.manifest, &version.code, call, &mut NoContext)
        {
            Ok(CallOutcome::Done(document)) if document.len() <= limits::DOCUMENT_BYTES_MAX => Ok(document),
            Ok(CallOutcome::Done(_)) => Err(failed(ConversionFailure::TooLarge)),
            Ok(CallOutcome::Refused(reason)) => {
                let text = String::from_utf8_lossy(&reason).into_owned();
                Err(failed(ConversionFailure::Message { text }))
            }
            Ok(CallOutcome::Trapped(Trap::Stop(stop) | Trap::Misuse(Misuse::Stop(stop)))) => Err(Misuse::Stop(stop)),
            Ok(CallOutcome::Trapped(
                Trap::Guest | Trap::Panic(_) | Trap::Fuel | Trap::Depth | Trap::Misuse(Misuse::Failed(_)),
            )) => {
                let version = version.manifest.version;
                Err(failed(ConversionFailure::Trapped { version }))
            }
            Err(CallError::Engine(reason)) => Err(Misuse::Stop(Stop::Fault(reason))),
            // The module was available when the entry began. The entry is now partly applied, so it is too late to
            // park.
            Err(CallError::NotReady(reason)) => Err(Misuse::Stop(Stop::Halt(reason))),
        }
    }
}

/// The context of a conversion, which must be pure. Every access to tables or streams fails.
pub(crate) struct NoContext;

impl NoContext {
    fn refuse<T>() -> Result<T, Misuse> {
        Err(Misuse::Failed(Cause::Impure.into()))
    }
}

impl Context for NoContext {
    fn get(&mut self, _: &str, _: &[u8]) -> Result<Option<Bytes>, Misuse> {
        NoContext::refuse()
    }
    fn put(&mut self, _: &str, _: &[u8], _: &[u8]) -> Result<(), Misuse> {
        NoContext::refuse()
    }
    fn delete(&mut self, _: &str, _: &[u8]) -> Result<(), Misuse> {
        NoContext::refuse()
    }
    fn scan(&mut self, _: &str, _: &[u8], _: Option<&[u8]>, _: usize, _: bool) -> Result<Vec<Pair>, Misuse> {
        NoContext::refuse()
    }
    fn emit(&mut self, _: &str, _: Option<&[u8]>, _: &[u8]) -> Result<(), Misuse> {
        NoContext::refuse()
    }
    fn time(&self) -> TimeMs {
        TimeMs(0)
    }
    fn index(&self) -> Index {
        Index(0)
    }
    fn random(&mut self) -> u64 {
        0
    }
}
