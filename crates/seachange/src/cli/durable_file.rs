//! Makes files that the CLI writes durable before a command reports success.

use std::fs::File;
use std::io;
use std::path::Path;

use environment::real::RealDisk;

/// Syncs `file`, which is open at `path`, and its ancestor directories. Does nothing for a pipe or a terminal.
///
/// # Errors
/// The disk failed.
pub fn sync(file: &File, path: &Path) -> io::Result<()> {
    if !file.metadata()?.is_file() {
        return Ok(());
    }
    file.sync_all()?;
    store::durable::sync_ancestors(&RealDisk, path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn devices_are_not_synced() {
        let path = Path::new("/dev/null");
        let device = File::options().write(true).open(path).unwrap();
        assert!(device.sync_all().is_err());
        assert!(sync(&device, path).is_ok());
    }
}
