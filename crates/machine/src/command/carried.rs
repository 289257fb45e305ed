//! Gives a version the payload of a timer or the context of a call in its own layout.

use bytes::Bytes;

use super::internal::Origin;
use super::run::upcast_payload;
use super::steps::Subject;
use super::tables::Tables;
use super::write_path::WritePath;
use crate::log::entry::RequestView;
use crate::state::machine::{Machine, World};
use crate::tables::model::json;
use crate::tables::model::timers::stamp::{Carrier, Stamp, with_member};
use crate::{Applications, Failure, Feature, Index, Misuse, Outcome, StateRead, Stop, Upcast};

/// A payload and its version, or `None` if the request's own payload applies.
type Payload = Option<(u16, Bytes)>;

impl Machine {
    /// Runs the command of the timer or the call that is stored as `document`.
    pub(crate) fn run_carried(
        &mut self,
        carrier: Carrier,
        document: &[u8],
        (index, position): (Index, usize),
        request: &RequestView<'_>,
        world: &mut World<'_>,
    ) -> Result<Outcome, Stop> {
        let origin = if carrier == Carrier::Timer {
            Origin::Timer
        } else {
            Origin::Call
        };
        self.carried = self
            .catalog
            .has(Feature::MigrationHistory)
            .then(|| (carrier, Stamp::split(document).0));
        let outcome = self.run_from(origin, index, position, request, world);
        self.carried = None;
        outcome
    }

    /// Returns the payload that the version in `tables` receives, after its migrations and its upcasts.
    pub(crate) fn payload_for(
        &self,
        tables: &Tables<'_>,
        upcasts: &[&Upcast],
        request: &RequestView<'_>,
        state: &dyn StateRead,
        converter: &mut dyn Applications,
    ) -> Result<Result<Payload, Failure>, Stop> {
        let payload = match self.migrated_payload(tables, request, state, converter) {
            Ok(Some(payload)) => payload,
            Ok(None) => return upcast_payload(tables, upcasts, request, converter),
            Err(Misuse::Failed(failure)) => return Ok(Err(failure)),
            Err(Misuse::Stop(stop)) => return Err(stop),
        };
        let migrated = RequestView {
            caller: None,
            request_key: None,
            payload: &payload,
            ..*request
        };
        let raised = upcast_payload(tables, upcasts, &migrated, converter)?;
        Ok(raised.map(|it| it.or(Some((request.version, payload.clone())))))
    }

    fn migrated_payload(
        &self,
        tables: &Tables<'_>,
        request: &RequestView<'_>,
        state: &dyn StateRead,
        converter: &mut dyn Applications,
    ) -> Result<Option<Bytes>, Misuse> {
        let has_history = || tables.contract().is_some_and(|it| !it.history.is_empty());
        let Some((carrier, stamp)) = self
            .carried
            .as_ref()
            .filter(|(_, stamp)| *stamp != Stamp::default() || has_history())
        else {
            return Ok(None);
        };
        let (carrier, command) = (*carrier, request.command);
        let value = match carrier {
            Carrier::Timer => request.payload,
            Carrier::Call => json::member(request.payload, carrier.member())
                .filter(|it| *it != b"null")
                .unwrap_or_default(),
        };
        let mut path = WritePath::read_only(tables, state, converter, self.position.time, self.position.applied);
        let converted = path
            .steps()
            .value_in_layout(Subject { carrier, command }, stamp, value)?;
        Ok(converted.map(|value| match carrier {
            Carrier::Timer => value,
            Carrier::Call => with_member(request.payload, carrier.member(), &value).into(),
        }))
    }
}
