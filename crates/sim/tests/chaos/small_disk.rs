use std::fs::File;
use std::io::{ErrorKind, Write};
use std::os::fd::{AsRawFd, OwnedFd};
use std::path::PathBuf;

use environment::Environment;
use rustix::mount::{FsMountFlags, FsOpenFlags, MountAttrFlags, fsconfig_create, fsconfig_set_string, fsmount, fsopen};

/// Size of the small file system: enough for all that a node writes in a run.
const SIZE: &str = "192m";
/// The free space on an almost full disk. It is below the reserve but above half of it, so that the node rejects client
/// writes but still accepts entries from its leader.
const ALMOST_FULL_BYTES: u64 = 12 << 20;
/// The size of one write when filling the disk.
const BLOCK_BYTES: usize = 1 << 20;

/// A tmpfs without a mount point. It is accessed through this process's file descriptor, and disappears with the last
/// process that uses it, even if the test is killed.
pub struct SmallDisk {
    mount: OwnedFd,
}

impl SmallDisk {
    /// Creates the file system.
    ///
    /// # Errors
    /// Fails if the tmpfs cannot be created, usually because the process lacks the privileges.
    pub fn create() -> std::io::Result<SmallDisk> {
        let kind = fsopen("tmpfs", FsOpenFlags::FSOPEN_CLOEXEC)?;
        fsconfig_set_string(&kind, "size", SIZE)?;
        fsconfig_create(&kind)?;
        let mount = fsmount(&kind, FsMountFlags::FSMOUNT_CLOEXEC, MountAttrFlags::empty())?;
        let disk = SmallDisk { mount };
        // If /proc is unusable, fail now instead of in the middle of the run.
        std::fs::create_dir(disk.data())?;
        Ok(disk)
    }

    fn root(&self) -> PathBuf {
        PathBuf::from(format!("/proc/{}/fd/{}", std::process::id(), self.mount.as_raw_fd()))
    }

    /// Returns the node's data directory.
    pub fn data(&self) -> PathBuf {
        self.root().join("data")
    }

    fn ballast(&self) -> PathBuf {
        self.root().join("ballast")
    }

    /// Fills the disk completely if `whole` is set, and almost completely otherwise. Returns the remaining free bytes.
    pub fn fill(&self, whole: bool, environment: &Environment) -> std::io::Result<u64> {
        let free = || environment.disk.free_bytes(&self.root());
        let left = if whole { 0 } else { ALMOST_FULL_BYTES };
        let mut ballast = File::options().append(true).create(true).open(self.ballast())?;
        let block = vec![0; BLOCK_BYTES];
        loop {
            let more = usize::try_from(free()?.saturating_sub(left)).unwrap_or(usize::MAX);
            if more == 0 {
                return free();
            }
            match ballast.write_all(&block[..more.min(BLOCK_BYTES)]) {
                Err(error) if error.kind() == ErrorKind::StorageFull => return free(),
                written => written?,
            }
        }
    }

    /// Frees the space that [`SmallDisk::fill`] used.
    pub fn empty(&self) -> std::io::Result<()> {
        match std::fs::remove_file(self.ballast()) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            removed => removed,
        }
    }
}
