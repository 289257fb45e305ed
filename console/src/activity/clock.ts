/** The node's clock. Deadlines and charts use it, because the browser's clock can be wrong. */

import { useSyncExternalStore } from "react";
import { Store } from "../api/store";

let offsetMs = 0;

const ticks = new Store(Date.now());
setInterval(() => ticks.set(nodeNow()), 1000);

export function setNodeTime(nodeMs: number): void {
  offsetMs = nodeMs - Date.now();
}

export function nodeNow(): number {
  return Date.now() + offsetMs;
}

/** Returns the node's time in milliseconds, and renders again every second. */
export function useNow(): number {
  return useSyncExternalStore(ticks.subscribe, ticks.get);
}
