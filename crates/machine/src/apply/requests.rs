//! Applies an entry that contains a batch of client commands.

use crate::log::codec::{Codec, Reader};
use crate::log::entry::Head;
use crate::{Cause, ChangeId, Index, Machine, Outcome, Output, RequestView, Stop, World};

impl Machine {
    pub(crate) fn apply_requests(
        &mut self,
        index: Index,
        head: Head,
        mut reader: Reader<'_>,
        world: &mut World<'_>,
    ) -> Result<Output, Stop> {
        let requests = head.requests(&mut reader);
        let requests = requests.map_err(|error| Stop::Park(super::undecodable(index, &error)))?;
        self.require_code(&requests, world)?;
        self.advance_time(head.time);
        if self.deadline.is_some_and(|deadline| deadline <= self.position.time) {
            self.revert_overdue(index);
            self.after_switch(index, world)?;
        }
        self.trail.clear();
        index.encode(&mut self.trail);
        let mut replies = Vec::with_capacity(requests.len());
        for (position, request) in requests.iter().enumerate() {
            if self.defers(crate::command::fuel_budget::Proposer::Requests, request.application) {
                break;
            }
            let reply = self.deduplicate(index, request, world, |machine, world| {
                if let Some(denied) = machine.denied(request) {
                    return Ok(denied);
                }
                match machine.importing_change(request.application) {
                    Some(change) => Ok(still_importing(request.application, change)),
                    None => machine.run(index, position, request, world),
                }
            })?;
            reply.encode_for_digest(&self.catalog, &mut self.trail);
            replies.push(reply);
        }
        self.end_commands(world);
        self.position.applied = index;
        Ok(Output::Replies(replies))
    }

    /// Checks that the code for every command is available, so that an entry is never partly applied.
    fn require_code(&self, requests: &[RequestView<'_>], world: &mut World<'_>) -> Result<(), Stop> {
        let mut seen = "";
        for request in requests {
            if request.application == seen {
                continue;
            }
            seen = request.application;
            self.require_code_of(seen, world)?;
        }
        Ok(())
    }
}

/// Returns the failure for a command to an application that another cluster still serves.
#[cold]
fn still_importing(application: &str, change: ChangeId) -> Outcome {
    let application = application.to_owned();
    Outcome::Failed(Cause::Arriving { application, change }.into())
}
