//! The end of a node whose history a promotion of the standbys has replaced.

use std::path::Path;

use environment::Disk;
use machine::standby::Supersession;
use store::format::supersession::{self, SUPERSEDED_FILE};

use super::{ExitReason, Lifecycle};

impl Lifecycle {
    /// Stops the node permanently. Its directory may hold the only copy of the entries that the promotion lost.
    pub fn superseded(&self, notice: &Supersession) {
        let recorded = {
            let _writing = self.0.writing.lock();
            supersession::write(&*self.0.disk, &self.0.data, notice)
        };
        self.end(match recorded {
            Ok(()) => ExitReason::Removed(advice(&notice.reason(), &self.0.data)),
            // Without the notice, a removal would allow the data to be deleted.
            Err(error) => ExitReason::Stop(format!("{}; recording that also failed: {error}", notice.reason())),
        });
    }
}

/// Returns the reason why `data` must be neither served nor changed, if it is superseded.
pub fn superseded_refusal(disk: &(dyn Disk + 'static), data: &Path) -> Result<Option<String>, store::format::Error> {
    let notice = supersession::read(disk, &data.join(SUPERSEDED_FILE))?;
    Ok(notice.map(|notice| advice(&notice.reason(), data)))
}

fn advice(reason: &str, data: &Path) -> String {
    let data = data.display();
    format!(
        "{reason}. Its data remains in {data}. To list the lost commands, run `seachange standby lost --data {data}`. To \
         rejoin as a standby, run `seachange serve --rejoin` with the node's usual flags"
    )
}
