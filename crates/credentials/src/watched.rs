//! A value that is parsed from files, and parsed again when they change.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use environment::{Clock, Instant};
use parking_lot::Mutex;

use crate::Error;
use crate::files::read;

/// The default for the minimum interval between checks of the files.
const RELOAD_INTERVAL: Duration = Duration::from_secs(1);

type Parse<T, const N: usize> = Box<dyn Fn(&[Vec<u8>; N]) -> Result<T, Error> + Send + Sync>;

/// The parsed contents of `N` files.
pub struct Watched<T, const N: usize> {
    /// The name of the contents in log messages.
    what: &'static str,
    paths: [PathBuf; N],
    parse: Parse<T, N>,
    interval: Duration,
    clock: Arc<dyn Clock>,
    state: Mutex<State<T, N>>,
}

struct State<T, const N: usize> {
    last_checked: Instant,
    bytes: [Vec<u8>; N],
    /// The last reload error, which has already been logged.
    last_error: Option<Error>,
    value: T,
}

impl<T: Clone, const N: usize> Watched<T, N> {
    /// Reads and parses the files.
    ///
    /// # Errors
    /// Fails if a file cannot be read, or `parse` rejects them.
    pub fn open(
        clock: &Arc<dyn Clock>,
        what: &'static str,
        paths: [PathBuf; N],
        parse: impl Fn(&[Vec<u8>; N]) -> Result<T, Error> + Send + Sync + 'static,
    ) -> Result<Self, Error> {
        let bytes = read_all(&paths)?;
        let state = State {
            last_checked: clock.now(),
            value: parse(&bytes)?,
            bytes,
            last_error: None,
        };
        Ok(Watched {
            what,
            paths,
            parse: Box::new(parse),
            interval: RELOAD_INTERVAL,
            clock: clock.clone(),
            state: Mutex::new(state),
        })
    }

    /// Sets the minimum interval between checks of the files.
    #[must_use]
    pub fn with_interval(self, interval: Duration) -> Self {
        Watched { interval, ..self }
    }

    /// Returns the current value. If the files have become unusable, the previous value stays in use and the error is
    /// logged once.
    pub fn get(&self) -> T {
        let (mut state, now) = (self.state.lock(), self.clock.now());
        if now - state.last_checked >= self.interval {
            state.last_checked = now;
            let error = self.reload(&mut state).err();
            if let Some(error) = error.as_ref().filter(|_| error != state.last_error) {
                tracing::warn!(%error, "cannot reload {}; continuing with the previous version", self.what);
            }
            state.last_error = error;
        }
        state.value.clone()
    }

    /// Returns whether the last reload has failed, so that [`Watched::get`] returns an outdated value.
    pub fn is_outdated(&self) -> bool {
        self.state.lock().last_error.is_some()
    }

    fn reload(&self, state: &mut State<T, N>) -> Result<(), Error> {
        let bytes = read_all(&self.paths)?;
        if bytes != state.bytes {
            state.value = (self.parse)(&bytes)?;
            state.bytes = bytes;
            tracing::info!("reloaded {}", self.what);
        }
        Ok(())
    }
}

fn read_all<const N: usize>(paths: &[PathBuf; N]) -> Result<[Vec<u8>; N], Error> {
    let mut all = std::array::from_fn(|_| Vec::new());
    for (bytes, path) in all.iter_mut().zip(paths) {
        *bytes = read(path)?;
    }
    Ok(all)
}
