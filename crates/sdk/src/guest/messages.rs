//! A guest's log lines and panic message.
//!
//! The host reads them from the guest's memory after each call, and never writes to them. They therefore need no
//! import, and a node that does not support them runs the module with the same result.

use std::cell::{Cell, UnsafeCell};
use std::fmt::{self, Write};

/// The maximum size of one call's log lines, in bytes.
const LINES_BYTES: usize = 8 << 10;
/// The maximum size of a panic message, in bytes.
const PANIC_BYTES: usize = 1 << 10;
/// The marker that replaces log output that did not fit.
const FULL: &str = "…\n(the rest of what this call logged is left out)\n";

struct Buffer<const N: usize>(UnsafeCell<[u8; N]>);

// SAFETY: a guest has one thread.
unsafe impl<const N: usize> Sync for Buffer<N> {}

static LINES: Buffer<LINES_BYTES> = Buffer(UnsafeCell::new([0; LINES_BYTES]));
static PANIC: Buffer<PANIC_BYTES> = Buffer(UnsafeCell::new([0; PANIC_BYTES]));

/// A string in the layout that the host reads: a pointer and a length.
#[repr(C)]
struct Text {
    bytes: *mut u8,
    length: Cell<usize>,
}

/// The structure at the address in the `app_1_messages` export.
#[repr(C)]
struct Messages {
    lines: Text,
    panic: Text,
}

// SAFETY: a guest has one thread.
unsafe impl Sync for Messages {}

#[cfg_attr(target_arch = "wasm32", unsafe(export_name = "app_1_messages"))]
static MESSAGES: Messages = Messages {
    lines: Text {
        bytes: LINES.0.get().cast(),
        length: Cell::new(0),
    },
    panic: Text {
        bytes: PANIC.0.get().cast(),
        length: Cell::new(0),
    },
};

impl Text {
    /// Appends as much of `text` as fits within a total length of `room` bytes, and returns whether all of it fit. The
    /// buffer must be at least `room` bytes long.
    fn append(&self, text: &str, room: usize) -> bool {
        let start = self.length.get();
        let fitting = text.floor_char_boundary(room.saturating_sub(start));
        // SAFETY: The buffer has `room` bytes, nothing else accesses it, and `text` cannot overlap it.
        unsafe { self.bytes.add(start).copy_from_nonoverlapping(text.as_ptr(), fitting) };
        self.length.set(start + fitting);
        fitting == text.len()
    }
}

/// Clears the messages at the start of a call.
pub(super) fn begin() {
    MESSAGES.lines.length.set(0);
    MESSAGES.panic.length.set(0);
}

/// Installs a panic hook that records the panic message.
pub(super) fn keep_panics() {
    std::panic::set_hook(Box::new(|panic| {
        // A message that does not fit is truncated.
        let _ = write!(Panic, "{panic}");
    }));
}

struct Panic;

impl Write for Panic {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        MESSAGES.panic.append(text, PANIC_BYTES);
        Ok(())
    }
}

/// Logs a line.
pub fn log(line: fmt::Arguments<'_>) {
    // Once the buffer is full, the call's remaining lines are dropped.
    if MESSAGES.lines.length.get() <= Lines::ROOM && writeln!(Lines, "{line}").is_err() {
        MESSAGES.lines.append(FULL, LINES_BYTES);
    }
}

struct Lines;

impl Lines {
    const ROOM: usize = LINES_BYTES - FULL.len();
}

impl Write for Lines {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        if MESSAGES.lines.append(text, Lines::ROOM) {
            Ok(())
        } else {
            Err(fmt::Error)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the log lines as the host would read them.
    fn lines() -> String {
        let Text { bytes, length } = &MESSAGES.lines;
        // SAFETY: `length` bytes are initialized, and this is the only test that writes to the buffer.
        let bytes = unsafe { std::slice::from_raw_parts(*bytes, length.get()) };
        std::str::from_utf8(bytes).expect("whole characters").to_owned()
    }

    #[test]
    fn lines_are_truncated_and_reset_per_call() {
        log(format_args!("one {}", 1));
        log(format_args!("two"));
        assert_eq!(lines(), "one 1\ntwo\n");
        begin();
        assert_eq!(lines(), "");
        (0..5_000).for_each(|_| log(format_args!("ééé")));
        let all = lines();
        assert!(all.len() <= LINES_BYTES && all.len() > LINES_BYTES - 2 * FULL.len());
        assert!(all.ends_with(FULL) && all.matches(FULL).count() == 1);
        begin();
    }
}
