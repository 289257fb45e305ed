//! The directory tree: its entries as a process sees them, and as the disk holds them.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};

use crate::Rng;

/// The target of a directory entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Inode {
    File(u64),
    Directory,
}

type Entries = BTreeMap<PathBuf, Inode>;

/// All directory entries. A change to one is durable once its parent directory is synced. The root has no entry.
#[derive(Clone, Default)]
pub(super) struct Names {
    current: Entries,
    durable: Entries,
}

/// Returns the entries below `directory`, at any depth.
fn below<'a>(entries: &'a Entries, directory: &'a Path) -> impl Iterator<Item = (&'a PathBuf, &'a Inode)> {
    let from = entries.range(directory.to_owned()..);
    from.take_while(move |(path, _)| path.starts_with(directory))
        .filter(move |(path, _)| path.as_path() != directory)
}

fn remove_tree(entries: &mut Entries, root: &Path) {
    entries.retain(|path, _| !path.starts_with(root));
}

impl Names {
    pub fn get(&self, path: &Path) -> Option<Inode> {
        match path.parent() {
            None => Some(Inode::Directory),
            Some(_) => self.current.get(path).copied(),
        }
    }

    fn require_directory(&self, path: &Path) -> io::Result<()> {
        match self.get(path) {
            Some(Inode::Directory) => Ok(()),
            Some(Inode::File(_)) | None => Err(io::ErrorKind::NotFound.into()),
        }
    }

    pub fn file(&self, path: &Path) -> io::Result<u64> {
        match self.get(path) {
            Some(Inode::File(file)) => Ok(file),
            Some(Inode::Directory) | None => Err(io::ErrorKind::NotFound.into()),
        }
    }

    pub fn files(&self) -> impl Iterator<Item = (&PathBuf, u64)> {
        self.current.iter().filter_map(|(path, inode)| match inode {
            Inode::File(file) => Some((path, *file)),
            Inode::Directory => None,
        })
    }

    pub fn list<'a>(&'a self, directory: &'a Path) -> io::Result<impl Iterator<Item = (&'a PathBuf, &'a Inode)>> {
        self.require_directory(directory)?;
        Ok(below(&self.current, directory).filter(move |(path, _)| path.parent() == Some(directory)))
    }

    /// Returns whether the entry and all its parents are certain to survive a power loss.
    pub fn is_durable(&self, path: &Path) -> bool {
        let mut entries = path.ancestors().filter(|path| path.parent().is_some());
        entries.all(|path| {
            self.current
                .get(path)
                .is_some_and(|it| self.durable.get(path) == Some(it))
        })
    }

    pub fn create_file(&mut self, path: &Path, file: u64) -> io::Result<()> {
        self.require_directory(path.parent().unwrap_or(path))?;
        if self.get(path).is_some() {
            return Err(io::ErrorKind::AlreadyExists.into());
        }
        self.current.insert(path.to_owned(), Inode::File(file));
        Ok(())
    }

    pub fn create_directories(&mut self, path: &Path) {
        let missing: Vec<&Path> = path.ancestors().filter(|path| self.get(path).is_none()).collect();
        for path in missing {
            // A new directory inherits nothing from a removed one of the same name.
            remove_tree(&mut self.durable, path);
            self.current.insert(path.to_owned(), Inode::Directory);
        }
    }

    /// Renames a file or a directory. As a simplification, a directory moves durably, with everything in it.
    pub fn rename(&mut self, from: &Path, to: &Path) -> io::Result<()> {
        if let Ok(file) = self.file(from) {
            self.current.remove(from);
            self.current.insert(to.to_owned(), Inode::File(file));
            return Ok(());
        }
        self.require_directory(from)?;
        let moved = |path: &PathBuf| path.strip_prefix(from).ok().map(|rest| to.join(rest));
        for entries in [&mut self.current, &mut self.durable] {
            remove_tree(entries, to);
            *entries = std::mem::take(entries)
                .into_iter()
                .map(|(path, inode)| (moved(&path).unwrap_or(path), inode))
                .collect();
        }
        Ok(())
    }

    pub fn remove_file(&mut self, path: &Path) -> io::Result<()> {
        self.file(path)?;
        self.current.remove(path);
        Ok(())
    }

    pub fn remove_directory(&mut self, path: &Path) -> io::Result<()> {
        self.require_directory(path)?;
        remove_tree(&mut self.current, path);
        Ok(())
    }

    pub fn sync(&mut self, directory: &Path) -> io::Result<()> {
        let now: Entries = self.list(directory)?.map(|(path, it)| (path.clone(), *it)).collect();
        let before = below(&self.durable, directory).map(|(path, _)| path);
        let removed = before.filter(|path| path.parent() == Some(directory) && !now.contains_key(*path));
        for path in removed.cloned().collect::<Vec<_>>() {
            remove_tree(&mut self.durable, &path);
        }
        self.durable.extend(now);
        Ok(())
    }

    pub fn sync_all(&mut self) {
        self.durable = self.current.clone();
    }

    /// Keeps or reverts each unsynced change at random. If a directory is lost, so are its contents.
    pub fn lose_power(&mut self, rng: &mut Rng) {
        let paths: BTreeSet<PathBuf> = self.current.keys().chain(self.durable.keys()).cloned().collect();
        let current = std::mem::take(&mut self.current);
        // Parents sort before their children.
        for path in paths {
            let chosen = if rng.flip() { &current } else { &self.durable };
            let has_parent = path.parent().is_some_and(|it| self.require_directory(it).is_ok());
            if let Some(inode) = chosen.get(&path).copied().filter(|_| has_parent) {
                self.current.insert(path, inode);
            }
        }
        self.sync_all();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn outcomes(names: &Names, path: &Path) -> BTreeSet<bool> {
        let survives = |seed| {
            let mut names = names.clone();
            names.lose_power(&mut Rng::new(seed, "test"));
            names.get(path).is_some()
        };
        (0..32).map(survives).collect()
    }

    #[test]
    fn entries_need_every_parent_synced() {
        let (mut names, directory, file) = (Names::default(), Path::new("/a"), Path::new("/a/file"));
        names.create_directories(directory);
        names.create_file(file, 1).expect("created");
        names.sync(directory).expect("synced");
        assert!(!names.is_durable(file));
        assert_eq!(outcomes(&names, file), [false, true].into());
        names.sync(Path::new("/")).expect("synced");
        assert!(names.is_durable(file));
        assert_eq!(outcomes(&names, file), [true].into());

        names.remove_directory(directory).expect("removed");
        assert_eq!(outcomes(&names, file), [false, true].into());
        names.sync(Path::new("/")).expect("synced");
        assert_eq!(outcomes(&names, file), [false].into());
    }
}
