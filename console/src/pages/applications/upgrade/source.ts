/** The files that the user chose or dropped. Only those that a manifest names are ever read. */

export const MANIFEST = "manifest.toml";

/** The number of directory levels below the chosen one in which manifests are found. */
const SEARCH_DEPTH_MAX = 3;

export interface Source {
  /** The directories that have a manifest, shallowest first. Individually chosen files are in the directory "". */
  directories: string[];
  /** Returns the file at a path without `.` segments, if it is among the chosen files. */
  find: (path: string) => Promise<File | undefined>;
}

/** Returns whether a subdirectory can hold packages. Build output can have hundreds of thousands of files. */
function isSearched(name: string): boolean {
  return !["target", "node_modules"].includes(name) && !name.startsWith(".");
}

function byDepth(directories: string[]): string[] {
  return directories.toSorted((a, b) => a.split("/").length - b.split("/").length || a.localeCompare(b));
}

/** Resolves a path that is relative to a manifest's directory. */
export function resolvePath(directory: string, path: string): string {
  const segments: string[] = [];
  for (const segment of (path.startsWith("/") ? `..${path}` : `${directory}/${path}`).split("/")) {
    if (segment === ".." && segments.length > 0 && segments.at(-1) !== "..") {
      segments.pop();
    } else if (segment !== "" && segment !== ".") {
      segments.push(segment);
    }
  }
  return segments.join("/");
}

/** Creates a source from the files of a directory input. */
export function directorySource(files: File[]): Source {
  const directories = files
    .filter(({ name }) => name === MANIFEST)
    .map((file) => file.webkitRelativePath.split("/").slice(0, -1))
    .filter(([, ...below]) => below.length <= SEARCH_DEPTH_MAX && below.every(isSearched));
  return {
    directories: byDepth(directories.map((segments) => segments.join("/"))),
    find: (path) => Promise.resolve(files.find((file) => file.webkitRelativePath === path)),
  };
}

/**
 * Creates a source from individual files. The browser hides their paths, so they are matched by name. Files without a
 * manifest complete the `previous` source, which lets the user add a module from another directory.
 */
export function filesSource(files: File[], previous?: Source): Source {
  const hasManifest = files.some(({ name }) => name === MANIFEST);
  const base = hasManifest ? undefined : previous;
  return {
    directories: hasManifest ? [""] : (base?.directories ?? []),
    find: async (path) => files.find(({ name }) => name === path.split("/").at(-1)) ?? (await base?.find(path)),
  };
}

function isDirectory(entry: FileSystemEntry | null): entry is FileSystemDirectoryEntry {
  return entry?.isDirectory === true;
}

async function childrenOf(directory: FileSystemDirectoryEntry): Promise<FileSystemEntry[]> {
  const [reader, children] = [directory.createReader(), [] as FileSystemEntry[]];
  for (;;) {
    const batch = await new Promise<FileSystemEntry[]>((resolve, reject) => reader.readEntries(resolve, reject));
    if (batch.length === 0) {
      return children;
    }
    children.push(...batch);
  }
}

async function findManifests(directory: FileSystemDirectoryEntry, depth = 0): Promise<string[]> {
  const children = await childrenOf(directory);
  const searched = children.filter(isDirectory).filter(({ name }) => depth < SEARCH_DEPTH_MAX && isSearched(name));
  const below = await Promise.all(searched.map((child) => findManifests(child, depth + 1)));
  const hasManifest = children.some(({ name, isFile }) => isFile && name === MANIFEST);
  return [...(hasManifest ? [directory.fullPath.slice(1)] : []), ...below.flat()];
}

/** Creates a source from dropped directories and files. Call it during the event, after which `transfer` is empty. */
export async function droppedSource(transfer: DataTransfer, previous?: Source): Promise<Source> {
  const entries = Array.from(transfer.items, (item) => item.webkitGetAsEntry());
  const directories = entries.filter(isDirectory);
  if (directories.length === 0) {
    return filesSource(Array.from(transfer.files), previous);
  }
  const root = directories[0]?.filesystem.root;
  const found = await Promise.all(directories.map((directory) => findManifests(directory)));
  const hasManifest = entries.some((entry) => entry?.name === MANIFEST);
  return {
    directories: [...(hasManifest ? [""] : []), ...byDepth(found.flat())],
    find: (path) =>
      new Promise((resolve) => {
        const missing = (): void => resolve(undefined);
        if (!root || path.startsWith("../")) {
          missing();
        } else {
          root.getFile(path, {}, (entry) => (entry as FileSystemFileEntry).file(resolve, missing), missing);
        }
      }),
  };
}
