use std::cell::RefCell;

use super::{imports::Imports, messages, reader};
use crate::{Application, Context, Refusal};

/// The status byte of a successful output.
const DONE: u8 = 0;
/// The status byte of a refusal.
const REFUSED: u8 = 1;

/// The state that persists between calls in one instance. It consists of buffers, so that later calls allocate little.
struct Guest {
    input: Vec<u8>,
    output: Vec<u8>,
    scratch: Vec<u8>,
    imports: Imports,
    is_begun: bool,
}

thread_local! {
    // A guest has one thread, so this compiles to a plain static.
    static GUEST: RefCell<Guest> = const {
        RefCell::new(Guest {
            input: Vec::new(),
            output: Vec::new(),
            scratch: Vec::new(),
            imports: Imports::new(),
            is_begun: false,
        })
    };
}

/// Implements the `buffer` export: starts a new call, and returns the address of a buffer for its input.
#[must_use]
pub fn buffer(len: usize) -> usize {
    GUEST.with_borrow_mut(|guest| {
        messages::begin();
        if !guest.is_begun {
            messages::keep_panics();
            guest.is_begun = true;
        }
        if guest.input.len() < len {
            guest.input.resize(len, 0);
        }
        guest.input.as_mut_ptr().expose_provenance()
    })
}

/// Implements the `apply` export.
pub fn apply(application: &dyn Application, pointer: usize, len: usize) -> u64 {
    call(pointer, len, &mut |input, imports, scratch| {
        let command = reader::command(input)?;
        let mut context = Context::with_scratch(imports, std::mem::take(scratch));
        let reply = application.apply(&mut context, command);
        *scratch = context.into_scratch();
        Some(reply.map(crate::Reply::into_bytes))
    })
}

/// Implements the `query` export.
pub fn query(application: &dyn Application, pointer: usize, len: usize) -> u64 {
    call(pointer, len, &mut |input, imports, scratch| {
        let query = reader::query(input)?;
        let mut context = Context::with_scratch(imports, std::mem::take(scratch)).reading();
        let reply = application.query(&mut context, query);
        *scratch = context.into_scratch();
        Some(reply.map(crate::Reply::into_bytes))
    })
}

/// Implements the `migrate` export.
pub fn migrate(application: &dyn Application, pointer: usize, len: usize) -> u64 {
    call(pointer, len, &mut |input, _, _| {
        Some(application.migrate(reader::migration(input)?))
    })
}

/// The result of one call, or `None` if the input violates the ABI.
type Outcome = Option<Result<Vec<u8>, Refusal>>;

fn call(pointer: usize, len: usize, run: &mut dyn FnMut(&[u8], &mut Imports, &mut Vec<u8>) -> Outcome) -> u64 {
    GUEST.with_borrow_mut(|guest| {
        let Guest {
            input,
            output,
            scratch,
            imports,
            ..
        } = guest;
        let ours = pointer == input.as_ptr().addr();
        let outcome = if ours { input.get(..len) } else { None }.and_then(|input| run(input, imports, scratch));
        let Some(outcome) = outcome else {
            // The host violated the ABI. Aborting causes a trap.
            std::process::abort();
        };
        let (first, bytes) = match outcome {
            Ok(bytes) => (DONE, bytes),
            Err(refusal) => (REFUSED, refusal.into_bytes()),
        };
        output.clear();
        output.push(first);
        output.extend_from_slice(&bytes);
        // The pointer and the length each fit in 32 bits on wasm32.
        (output.as_ptr().expose_provenance() as u64) << 32 | output.len() as u64
    })
}
