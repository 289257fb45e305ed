//! The library for writing Seachange applications.
//!
//! An application is a type that implements [`Application`]: it receives a command, and reads and updates its tables.
//! The same code can run as a WebAssembly guest (see [`export!`]), linked into a server, or in unit tests (see
//! [`testing::MemoryHost`]). `docs/tutorial.md` shows how to build and deploy an application.
//!
//! This crate never uses a clock, a random source, files or the network, and an application must not either, because
//! every node runs the same commands and must produce the same bytes. Documents, events and replies are serialized as
//! JSON, with struct fields in declaration order. **Never serialize a `HashMap` or `HashSet`**, or iterate over one to
//! produce output, because its order differs between processes. Use `BTreeMap` instead.

#![warn(missing_docs)]

mod application;
mod base64;
mod blob;
mod call;
mod call_result;
mod caller;
mod context;
#[cfg(feature = "steps")]
mod group;
mod host;
mod index;
mod input;
mod json;
#[cfg(feature = "migrations")]
mod migrations;
mod named;
mod output;
mod scan;
mod table;
mod timer;
mod unknown;

#[cfg(any(target_arch = "wasm32", test))]
#[doc(hidden)]
#[allow(unsafe_code)] // The host imports and the allocator require unsafe code.
pub mod guest;
#[cfg(not(target_arch = "wasm32"))]
pub mod testing;

pub use application::Application;
pub use blob::Blob;
pub use call::Call;
pub use call_result::{CallOutcome, CallResponse, CallResult, GaveUp};
pub use caller::Caller;
pub use context::Context;
#[cfg(feature = "steps")]
pub use group::Group;
pub use host::Host;
pub use index::IndexScan;
pub use input::{Command, Migration, Query};
pub use json::to_json;
#[cfg(feature = "migrations")]
pub use migrations::{History, Keys, Parts};
pub use output::{Refusal, Reply};
pub use scan::{Row, Scan};
pub use table::Table;

/// The version of the guest ABI that this crate implements. Its imports are in the module `app_1`.
pub const ABI_VERSION: i32 = 1;

/// Prints a line, like the standard library's macro. A module has no standard output, so there the line goes to the
/// node's log (see [`Context::log`]). Add `use sdk::println;` to a file to replace every `println!` in it.
#[macro_export]
macro_rules! println {
    () => { $crate::println!("") };
    ($($text:tt)*) => { $crate::print(::core::format_args!($($text)*)) };
}

/// See [`println!`].
#[doc(hidden)]
pub fn print(line: std::fmt::Arguments<'_>) {
    #[cfg(target_arch = "wasm32")]
    guest::log(line);
    #[cfg(not(target_arch = "wasm32"))]
    std::println!("{line}");
}

/// Exports an application from a WebAssembly module. Invoke it once per crate: `sdk::export!(Ledger);`.
///
/// The argument must be a value that can be stored in a `static`, such as a unit struct. On other targets, the macro
/// has no effect.
#[macro_export]
macro_rules! export {
    ($application:expr) => {
        #[cfg(target_arch = "wasm32")]
        #[allow(unsafe_code)] // The exports' names are part of the ABI, so they must not be mangled.
        const _: () = {
            static APPLICATION: &dyn $crate::Application = &$application;

            #[unsafe(no_mangle)]
            extern "C" fn abi_version() -> i32 {
                $crate::ABI_VERSION
            }
            #[unsafe(no_mangle)]
            extern "C" fn buffer(len: usize) -> usize {
                $crate::guest::buffer(len)
            }
            #[unsafe(no_mangle)]
            extern "C" fn apply(pointer: usize, len: usize) -> u64 {
                $crate::guest::apply(APPLICATION, pointer, len)
            }
            #[unsafe(no_mangle)]
            extern "C" fn query(pointer: usize, len: usize) -> u64 {
                $crate::guest::query(APPLICATION, pointer, len)
            }
            #[unsafe(no_mangle)]
            extern "C" fn migrate(pointer: usize, len: usize) -> u64 {
                $crate::guest::migrate(APPLICATION, pointer, len)
            }
        };
    };
}
