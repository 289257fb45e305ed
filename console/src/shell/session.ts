/** Signing in and out. */

import { useSyncExternalStore } from "react";
import { api } from "../api/client";
import { queryClient } from "../api/query";
import { Store } from "../api/store";
import { setToken } from "../api/token";

/** Increases whenever the user changes. The console's components start afresh for each value. */
const generation = new Store(0);

export function useSessionGeneration(): number {
  return useSyncExternalStore(generation.subscribe, generation.get);
}

function startSession(token: string | undefined): void {
  setToken(token);
  queryClient.clear();
  generation.set(generation.get() + 1);
}

/** Checks `token` with the node, and uses it for all later requests. */
export async function signIn(token: string): Promise<void> {
  if (!/^[!-~]+$/.test(token)) {
    throw new Error("This is not a token, because it contains spaces or characters outside ASCII.");
  }
  await api.get("/v1/status", { headers: { authorization: `Bearer ${token}` } });
  startSession(token);
}

export function signOut(): void {
  startSession(undefined);
}
