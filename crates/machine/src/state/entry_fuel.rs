//! The fuel that each application has used in the current entry.

use std::collections::BTreeMap;

/// The fuel that the current entry's commands have used. It does not outlive the entry.
#[derive(Debug, Default)]
pub struct EntryFuel {
    pub(crate) spent: Vec<(String, u64)>,
    /// In a what-if replay, the fuel of each command of the original history, by its position in the entry.
    pub recorded: Option<BTreeMap<usize, u64>>,
    /// The amounts to charge instead of the measured ones, so that another version defers the same commands. A missing
    /// position is free.
    pub forced: Option<BTreeMap<usize, u64>>,
}

impl EntryFuel {
    pub(crate) fn clear(&mut self) {
        self.spent.clear();
    }

    /// Charges the downcasts of a command's events. A forced amount already includes them.
    pub(crate) fn charge_downcasts(&mut self, application: &str, position: usize, measured: u64) {
        if self.forced.is_none() {
            self.charge(application, position, measured);
        }
    }

    pub(crate) fn charge(&mut self, application: &str, position: usize, measured: u64) {
        let forced = self.forced.as_ref();
        let fuel = forced.map_or(measured, |forced| forced.get(&position).copied().unwrap_or(0));
        if let Some(recorded) = &mut self.recorded {
            *recorded.entry(position).or_default() += fuel;
        }
        match self.spent.iter_mut().find(|(name, _)| name == application) {
            Some((_, spent)) => *spent = spent.saturating_add(fuel),
            None if fuel > 0 => self.spent.push((application.to_owned(), fuel)),
            None => {}
        }
    }
}
