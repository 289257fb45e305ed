import { useEffect, useRef, useState } from "react";
import { useConsistency } from "../../../api/cluster";
import { readPage } from "../queries";
import type { Source } from "../source";
import { newScan, searchPass, type Criteria, type Scan } from "./scan";

export interface SearchState {
  criteria: Criteria;
  scan: Scan;
  status: "running" | "ended" | "cancelled" | "failed";
  error?: unknown;
}

interface Search {
  state?: SearchState;
  /** Starts a search, or continues the one that reached `from`. */
  run: (criteria: Criteria, from?: Scan) => Promise<void>;
  cancel: () => void;
}

/** Runs one search at a time, and cancels it when the user leaves the page. */
export function useSearch(source: Source): Search {
  const [state, setState] = useState<SearchState>();
  const running = useRef<AbortController>(undefined);
  const consistency = useConsistency();
  useEffect(() => () => running.current?.abort(), []);

  const run = async (criteria: Criteria, from = newScan(source.partitions.length)): Promise<void> => {
    running.current?.abort();
    running.current = new AbortController();
    const { signal } = running.current;
    let scan = from;
    const report = (status: SearchState["status"], error?: unknown): void => {
      if (!signal.aborted) {
        setState({ criteria, scan, status, error });
      }
    };
    const pass = searchPass(from, criteria, ({ partition, before }, limit) =>
      readPage(source, partition, { before, last: true, limit, consistency }, signal),
    );
    try {
      report("running");
      for await (scan of pass) {
        signal.throwIfAborted();
        report("running");
      }
      report("ended");
    } catch (error) {
      // An unreadable partition must not keep the user from continuing with the others.
      scan = { ...scan, cursors: [...scan.cursors.slice(1), ...scan.cursors.slice(0, 1)], failed: scan.cursors[0] };
      report("failed", error);
    }
  };
  const cancel = (): void => {
    running.current?.abort();
    setState((current) => current && { ...current, status: "cancelled" });
  };
  return { state, run, cancel };
}
