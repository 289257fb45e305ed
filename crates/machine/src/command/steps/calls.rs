//! Calls a step's functions.
//!
//! A jq program cannot call the host, and a module cannot convert a row while it waits for that row. Either then ends its
//! call with a request. The host performs the lookup, and repeats the call.

use bytes::Bytes;

use super::lookups::Lookups;
use super::{StepError, Steps};
use crate::command::buffer::NoContext;
use crate::command::step_changes::Run;
use crate::tables::model::json;
use crate::tables::model::steps::spec::Layout;
use crate::tables::model::steps::{Name, Rows, messages};
use crate::{
    Applications, Call, CallError, CallOutcome, Code, Context, FailureCode, Feature, Index, Manifest, Misuse, Pair,
    TimeMs, TransformError, TransformFailure, Trap, limits,
};

/// The cost of a call in addition to its bytes. Changing it requires a new level.
const CALL_COST: usize = 4 << 10;

type LookupResult = Result<Option<Bytes>, Interruption>;

pub(super) enum Returned {
    Output(Bytes),
    Request(Name),
}

impl Returned {
    pub(super) fn into_output(self) -> Option<Bytes> {
        match self {
            Returned::Output(output) => Some(output),
            Returned::Request(_) => None,
        }
    }
}

/// The request or the error because of which a function's result is discarded.
type Interruption = Result<Name, StepError>;

impl<'a> Steps<'_, 'a> {
    /// Converts the rows of a group in `layout` to the other layout.
    pub(super) fn convert_group(
        &mut self,
        run: Run<'a>,
        layout: Layout,
        id: &[u8],
        rows: &Rows,
        lookups: &mut Lookups<'_>,
    ) -> Result<Rows, StepError> {
        if rows.is_empty() {
            return Ok(Rows::new());
        }
        let declared = self
            .tables
            .catalog
            .declared_steps(self.buffer.application(), self.code_version(run));
        let spec = declared
            .iter()
            .find(|it| it.name == run.spec().name)
            .unwrap_or(run.spec());
        let program = spec.jq_programs().find(|(name, _)| *name == layout.function());
        let mut convert = || loop {
            let input = messages::input(id, rows, program.map(|_| &lookups.results))?;
            self.step_work().cost += CALL_COST + input.len();
            let returned = match program {
                Some((_, program)) => self.call_program(run, program, &input)?,
                None => self.call_module(run, layout, &input, lookups)?,
            };
            match returned {
                Returned::Request(name) if lookups.results.contains_key(&name) => {
                    return Err(StepError::Failed("it repeats a request".to_owned()));
                }
                Returned::Request(name) => drop(self.look_up(run, layout, lookups, name)?),
                Returned::Output(output) => {
                    self.step_work().cost += output.len();
                    return Ok(messages::output(run.spec(), layout.other(), rows, &output)?);
                }
            }
        };
        convert().map_err(|error| match error {
            StepError::Failed(reason) => format!("`{}` failed: {reason}", layout.function()).into(),
            host @ StepError::Host(_) => host,
        })
    }

    /// Returns the version whose functions run. After the switch, that is the writer, also if it is being rehearsed or
    /// restored by an automatic revert.
    fn code_version(&self, run: Run<'a>) -> crate::Version {
        if run.running.is_some_and(|it| it.switched) && run.spec().action.is_none() {
            self.tables.version.manifest.version
        } else {
            run.bound.version
        }
    }

    fn call_program(&mut self, run: Run<'a>, program: &str, input: &[u8]) -> Result<Returned, StepError> {
        let transform = self
            .tables
            .contract_of(self.code_version(run))
            .and_then(|it| self.tables.catalog.transform_of(it));
        match crate::transform(
            transform.ok_or_else(missing_code)?,
            self.buffer.converter,
            program,
            input,
        ) {
            Ok(output) => Ok(messages::requested_row(&output).map_or(Returned::Output(output), Returned::Request)),
            Err(TransformError::Stop(stop)) => Err(Misuse::Stop(stop).into()),
            Err(TransformError::Failed(failure)) => Err(describe(failure)),
        }
    }

    fn call_module(
        &mut self,
        run: Run<'a>,
        layout: Layout,
        payload: &[u8],
        lookups: &mut Lookups<'_>,
    ) -> Result<Returned, StepError> {
        let query = format!("{}/{}", run.spec().name, layout.function());
        self.call_function(self.code_version(run), &query, payload, &mut |steps, name| {
            if let Some(known) = lookups.results.get(&name) {
                return Ok(known.clone());
            }
            if steps
                .lookup_needs_code(run, layout, &name)
                .map_err(|it| Err(it.into()))?
            {
                return Err(Ok(name));
            }
            steps.look_up(run, layout, lookups, name).map_err(Err)
        })
    }

    /// Calls a function of a module. `query` is not a valid name for a declared query, so clients cannot run it.
    pub(super) fn call_function(
        &mut self,
        version: crate::Version,
        query: &str,
        payload: &[u8],
        look_up: &mut dyn FnMut(&mut Self, Name) -> LookupResult,
    ) -> Result<Returned, StepError> {
        let version = self.tables.other_version(version).ok_or_else(missing_code)?;
        // The placeholder has no size, so nothing leaks.
        let converter = std::mem::replace(&mut self.buffer.converter, Box::leak(Box::new(Busy)));
        let mut context = LookupContext {
            look_up: &mut |name| look_up(self, name),
            interruption: None,
        };
        let outcome = converter.call(
            &version.manifest,
            &version.code,
            Call::Query { query, payload },
            &mut context,
        );
        let interruption = context.interruption;
        self.buffer.converter = converter;
        match (outcome.map_err(|error| Misuse::Stop(error.into()))?, interruption) {
            (CallOutcome::Trapped(Trap::Stop(stop) | Trap::Misuse(Misuse::Stop(stop))), _) => {
                Err(Misuse::Stop(stop).into())
            }
            (_, Some(interruption)) => interruption.map(Returned::Request),
            (CallOutcome::Done(output), None) => Ok(Returned::Output(output)),
            (CallOutcome::Refused(refusal), None) => Err(reason_in(&refusal).into()),
            (CallOutcome::Trapped(Trap::Panic(text)), None) => Err(text.into()),
            (CallOutcome::Trapped(Trap::Misuse(Misuse::Failed(failure))), None)
                if failure.code() == FailureCode::TooLarge && self.tables.catalog.has(Feature::GroupLimitErrors) =>
            {
                Err(format!(
                    "its result of more than {} {}",
                    limits::DOCUMENT_BYTES_MAX,
                    messages::OVERSIZED_RESULT
                )
                .into())
            }
            (CallOutcome::Trapped(trap), None) => Err(describe(trap.into())),
        }
    }
}

fn missing_code() -> String {
    "its code is not installed".to_owned()
}

fn reason_in(refusal: &[u8]) -> String {
    let reason = json::member(refusal, "reason").and_then(json::text);
    String::from_utf8_lossy(reason.as_deref().unwrap_or(refusal)).into_owned()
}

fn describe(failure: TransformFailure) -> StepError {
    StepError::Failed(match failure {
        TransformFailure::Message { text } => reason_in(text.as_bytes()),
        TransformFailure::TooLarge { bytes } => format!("its result of {bytes} {}", messages::OVERSIZED_RESULT),
        TransformFailure::OutOfFuel => "it ran out of fuel".to_owned(),
        _ => "it trapped".to_owned(),
    })
}

/// Takes the place of the converter while that runs a function.
struct Busy;

impl Applications for Busy {
    fn call(&mut self, _: &Manifest, _: &Code, _: Call<'_>, _: &mut dyn Context) -> Result<CallOutcome, CallError> {
        Err(CallError::Engine("a lookup called the application".to_owned()))
    }

    fn end_entry(&mut self) {}
}

/// The context of a function. It allows only lookups.
struct LookupContext<'c> {
    look_up: &'c mut dyn FnMut(Name) -> Result<Option<Bytes>, Interruption>,
    interruption: Option<Interruption>,
}

impl Context for LookupContext<'_> {
    fn get(&mut self, table: &str, key: &[u8]) -> Result<Option<Bytes>, Misuse> {
        match (self.look_up)((table.to_owned(), Bytes::copy_from_slice(key))) {
            Ok(result) => Ok(result),
            Err(Err(StepError::Host(Misuse::Stop(stop)))) => Err(Misuse::Stop(stop)),
            Err(interruption) => {
                self.interruption = Some(interruption);
                NoContext.get(table, key)
            }
        }
    }

    fn put(&mut self, table: &str, key: &[u8], document: &[u8]) -> Result<(), Misuse> {
        NoContext.put(table, key, document)
    }

    fn delete(&mut self, table: &str, key: &[u8]) -> Result<(), Misuse> {
        NoContext.delete(table, key)
    }

    fn scan(
        &mut self,
        table: &str,
        start: &[u8],
        end: Option<&[u8]>,
        limit: usize,
        reverse: bool,
    ) -> Result<Vec<Pair>, Misuse> {
        NoContext.scan(table, start, end, limit, reverse)
    }

    fn emit(&mut self, stream: &str, key: Option<&[u8]>, value: &[u8]) -> Result<(), Misuse> {
        NoContext.emit(stream, key, value)
    }

    fn time(&self) -> TimeMs {
        NoContext.time()
    }

    fn index(&self) -> Index {
        NoContext.index()
    }

    fn random(&mut self) -> u64 {
        NoContext.random()
    }
}
