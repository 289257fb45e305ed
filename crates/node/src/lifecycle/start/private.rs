//! Restricts the file permissions of the data directory.

use std::io;
use std::path::Path;

use environment::Disk;
use store::format::IDENTITY_FILE;
use tracing::{info, warn};

/// Removes other users' access to a data directory that an earlier release left readable. This happens only once, so
/// permissions that an operator grants later are preserved.
pub fn restrict(disk: &dyn Disk, data: &Path) {
    match restrict_all(disk, data) {
        Ok(false) => {}
        Ok(true) => info!(
            data = %data.display(),
            "this node's data was readable by other local users; it is now accessible only to its owner"
        ),
        Err(error) => warn!(
            %error,
            data = %data.display(),
            "this node's data is readable by other local users, and its permissions could not be changed: run \
                 chmod -R go= on the data directory"
        ),
    }
}

fn restrict_all(disk: &dyn Disk, data: &Path) -> io::Result<bool> {
    // The identity file is restricted last, so its permissions show whether all other files are done.
    let identity = data.join(IDENTITY_FILE);
    if !disk.exists(&identity)? || disk.is_private(&identity)? {
        return Ok(false);
    }
    for entry in disk.list(data)? {
        if entry.path != identity {
            disk.make_private(&entry.path)?;
        }
    }
    disk.make_private(data)?;
    Ok(true)
}

#[cfg(test)]
mod tests {
    use std::fs::{self, Permissions};
    use std::os::unix::fs::PermissionsExt;

    use environment::real::RealDisk;

    use super::*;

    #[test]
    fn legacy_permissions_are_restricted_once() {
        let directory = tempfile::tempdir().unwrap();
        let data = directory.path().join("data");
        let files = [data.join("identity"), data.join("log/1.log")];
        fs::create_dir_all(data.join("log")).unwrap();
        let set = |path: &Path, mode| fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
        let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
        for file in &files {
            fs::write(file, b"x").unwrap();
            set(file, 0o644);
        }
        set(&data, 0o755);
        restrict(&RealDisk, &data);
        assert_eq!(files.each_ref().map(|file| mode(file)), [0o600; 2]);
        assert_eq!(mode(&data), 0o700);
        // Permissions granted after the first run are intentional.
        set(&data, 0o750);
        set(&files[1], 0o640);
        restrict(&RealDisk, &data);
        assert_eq!((mode(&data), mode(&files[1])), (0o750, 0o640));
    }
}
