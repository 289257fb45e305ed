import { useRef, useState } from "react";
import { readPackage, type Package } from "./package";
import { MANIFEST, type Source } from "./source";

export interface Selection {
  /** A number that is different for each reading of the files. */
  id: number;
  source?: Source;
  /** The package's directory. It is undefined while the user has to choose among several. */
  directory?: string;
  isNative: boolean;
  contents?: Package;
  error?: unknown;
}

type Select = (source: Source | Promise<Source>, directory?: string, isNative?: boolean) => void;

/** Returns the only package's directory, or the chosen directory itself if it has a manifest, as in the CLI. */
function obviousDirectory({ directories }: Source): string | undefined {
  if (directories.length === 0) {
    throw new Error(`There is no \`${MANIFEST}\`. Choose the directory that contains it and the module.`);
  }
  const candidates = directories.length === 1 ? directories : directories.filter((path) => !path.includes("/"));
  return candidates.length === 1 || candidates[0] === "" ? candidates[0] : undefined;
}

/** Holds the package that the user has selected. Its files are read once, so that what is reviewed is deployed. */
export function usePackage(): [Selection | undefined, Select] {
  const [selection, setSelection] = useState<Selection>();
  const latest = useRef(0);
  const read = async (...[source, directory, isNative = false]: Parameters<Select>): Promise<void> => {
    const next: Selection = { id: ++latest.current, isNative };
    try {
      next.source = await source;
      next.directory = directory ?? obviousDirectory(next.source);
      if (next.directory !== undefined) {
        next.contents = await readPackage(next.source, next.directory, isNative);
      }
    } catch (error) {
      next.error = error;
    }
    if (next.id === latest.current) {
      setSelection(next);
    }
  };
  return [selection, (...parameters) => void read(...parameters)];
}
