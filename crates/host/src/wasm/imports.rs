//! The host functions of the `app_1` ABI. They read arguments from guest memory, call the command's context, and write
//! results back.
//!
//! A call that is rejected or runs out of fuel aborts the guest. The cause is recorded in the store's data or in the
//! meter's globals, and is read after the guest has stopped.

use machine::apply::failure::{HostArgument, InvalidHostCall};
use machine::{Context, Misuse, Pair};
use wasmtime::{Caller, Linker, Val};

use super::costs::{Charge, NAMESPACE};
use super::guest::{Aborted, Guest, misdeed, name, slice, slice_mut};
use super::lend;

/// The length that indicates an absent value.
const NONE: u32 = u32::MAX;

/// The caller handle that the engine passes to a host function along with the guest's arguments.
type Host<'a> = Caller<'a, Guest>;

/// Registers all host functions with the linker.
///
/// # Errors
/// Fails if a function is registered twice, which would be a bug in this crate.
pub(super) fn bind(linker: &mut Linker<Guest>) -> wasmtime::Result<()> {
    bind_reads(linker)?;
    bind_writes(linker)?;
    bind_time_index_random(linker)
}

fn bind_reads(linker: &mut Linker<Guest>) -> wasmtime::Result<()> {
    linker.func_wrap(
        NAMESPACE,
        "get",
        |host: Host, table: u32, table_len: u32, key: u32, key_len: u32, out: u32, out_cap: u32| {
            serve(host, |memory, context| {
                let table = name(memory, table, table_len, HostArgument::Table)?;
                let key = slice(memory, key, key_len, HostArgument::Key)?;
                let Some(document) = context.get(table, key)? else {
                    return Ok((-1, Charge::NONE));
                };
                if document.len() <= out_cap as usize {
                    slice_mut(memory, out, document.len(), HostArgument::DocumentBuffer)?.copy_from_slice(&document);
                }
                Ok((document.len() as i64, Charge::read(document.len())))
            })
        },
    )?;
    linker.func_wrap(
        NAMESPACE,
        "scan",
        |host: Host,
         table: u32,
         table_len: u32,
         start: u32,
         start_len: u32,
         end: u32,
         end_len: u32,
         limit: u32,
         reverse: u32,
         out: u32,
         out_cap: u32| {
            serve(host, |memory, context| {
                let table = name(memory, table, table_len, HostArgument::Table)?;
                let start = slice(memory, start, start_len, HostArgument::ScanStart)?;
                let end = optional(memory, end, end_len, HostArgument::ScanEnd)?;
                let end_charge = Charge::read(end.map_or(0, <[u8]>::len));
                let pairs = context.scan(table, start, end, limit as usize, reverse != 0)?;
                let bytes_read = pairs.iter().map(|(key, document)| key.len() + document.len()).sum();
                let charge = end_charge.and(Charge::scanned(pairs.len(), bytes_read));
                Ok((write_rows(memory, &pairs, out, out_cap as usize)?, charge))
            })
        },
    )?;
    Ok(())
}

fn bind_writes(linker: &mut Linker<Guest>) -> wasmtime::Result<()> {
    linker.func_wrap(
        NAMESPACE,
        "put",
        |host: Host, table: u32, table_len: u32, key: u32, key_len: u32, document: u32, document_len: u32| {
            serve(host, |memory, context| {
                let table = name(memory, table, table_len, HostArgument::Table)?;
                let key = slice(memory, key, key_len, HostArgument::Key)?;
                let document = slice(memory, document, document_len, HostArgument::Document)?;
                Ok((context.put(table, key, document)?, Charge::NONE))
            })
        },
    )?;
    linker.func_wrap(
        NAMESPACE,
        "delete",
        |host: Host, table: u32, table_len: u32, key: u32, key_len: u32| {
            serve(host, |memory, context| {
                let table = name(memory, table, table_len, HostArgument::Table)?;
                let key = slice(memory, key, key_len, HostArgument::Key)?;
                Ok((context.delete(table, key)?, Charge::NONE))
            })
        },
    )?;
    linker.func_wrap(
        NAMESPACE,
        "emit",
        |host: Host, stream: u32, stream_len: u32, key: u32, key_len: u32, value: u32, value_len: u32| {
            serve(host, |memory, context| {
                let stream = name(memory, stream, stream_len, HostArgument::Stream)?;
                let key = optional(memory, key, key_len, HostArgument::EventKey)?;
                let value = slice(memory, value, value_len, HostArgument::EventValue)?;
                let charge = Charge::written(key.map_or(0, <[u8]>::len));
                Ok((context.emit(stream, key, value)?, charge))
            })
        },
    )?;
    Ok(())
}

/// The export with which a module selects the keyed generator. Unlike a new import, it lets the module run on every release.
const KEYED_RANDOM_EXPORT: &str = "seachange_keyed_random";

fn bind_time_index_random(linker: &mut Linker<Guest>) -> wasmtime::Result<()> {
    linker.func_wrap(NAMESPACE, "time", |host: Host| {
        serve(host, |_, context| Ok((context.time().0, Charge::NONE)))
    })?;
    linker.func_wrap(NAMESPACE, "index", |host: Host| {
        serve(host, |_, context| Ok((context.index().0, Charge::NONE)))
    })?;
    linker.func_wrap(NAMESPACE, "random", |mut host: Host| {
        let is_keyed = host.get_export(KEYED_RANDOM_EXPORT).is_some();
        serve(host, |_, context| {
            Ok((
                if is_keyed {
                    context.keyed_random()
                } else {
                    context.random()
                },
                Charge::NONE,
            ))
        })
    })?;
    Ok(())
}

/// Runs a host function on the guest's memory and the lent context, and charges its fuel.
#[inline]
fn serve<R>(
    mut host: Host<'_>,
    function: impl FnOnce(&mut [u8], &mut dyn Context) -> Result<(R, Charge), Misuse>,
) -> wasmtime::Result<R> {
    let Some(handles) = host.data().handles else {
        wasmtime::bail!("a guest called the host before it was instantiated");
    };
    let memory = handles.memory.data_mut(&mut host);
    let outcome =
        lend::borrow(|context| function(memory, context)).unwrap_or_else(|| Err(misdeed(InvalidHostCall::TooEarly)));
    match outcome {
        Ok((result, Charge(0))) => Ok(result),
        Ok((result, Charge(fuel))) => {
            let Val::I64(left) = handles.budget.get(&mut host) else {
                wasmtime::bail!("the meter's budget is not an i64");
            };
            let left = left.saturating_sub_unsigned(fuel);
            handles.budget.set(&mut host, Val::I64(left))?;
            if left < 0 { Err(Aborted.into()) } else { Ok(result) }
        }
        Err(refused) => {
            host.data_mut().misuse = Some(refused);
            Err(Aborted.into())
        }
    }
}

fn write_rows(memory: &mut [u8], pairs: &[Pair], out: u32, capacity: usize) -> Result<i64, Misuse> {
    let mut written = 0;
    for (key, document) in pairs {
        let needed = key.len() + document.len() + 8;
        if needed > capacity - written {
            break;
        }
        // `written` is less than `capacity`, so it fits in a u32. If the sum saturates, it is outside any guest memory and
        // is rejected.
        let at = out.saturating_add(written as u32);
        let target = slice_mut(memory, at, needed, HostArgument::RowsBuffer)?;
        let (length, rest) = target.split_at_mut(4);
        length.copy_from_slice(&(key.len() as u32).to_le_bytes());
        let (bytes, rest) = rest.split_at_mut(key.len());
        bytes.copy_from_slice(key);
        let (length, bytes) = rest.split_at_mut(4);
        length.copy_from_slice(&(document.len() as u32).to_le_bytes());
        bytes.copy_from_slice(document);
        written += needed;
    }
    Ok(match pairs.first() {
        Some((key, document)) if written == 0 => -((key.len() + document.len() + 8) as i64),
        Some(_) | None => written as i64,
    })
}

#[inline]
fn optional(memory: &[u8], pointer: u32, length: u32, what: HostArgument) -> Result<Option<&[u8]>, Misuse> {
    if length == NONE {
        return Ok(None);
    }
    slice(memory, pointer, length, what).map(Some)
}
