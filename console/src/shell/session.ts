/** Signing in and out. */

import { useSyncExternalStore } from "react";
import { api } from "../api/client";
import { lastKnownUser } from "../api/cluster";
import { queryClient, refresh } from "../api/query";
import { Store } from "../api/store";
import { currentToken, setToken } from "../api/token";
import { clearToasts } from "../components/Toasts";

/** Increases whenever the user changes. The console's components start afresh for each value. */
const generation = new Store(0);

export function useSessionGeneration(): number {
  return useSyncExternalStore(generation.subscribe, generation.get);
}

function startSession(token: string | undefined): void {
  setToken(token);
  queryClient.clear();
  clearToasts();
  generation.set(generation.get() + 1);
}

/** Returns whether `headers` authenticate the principal that is signed in. */
async function isSameUser(headers: Record<string, string>): Promise<boolean> {
  const user = currentToken() === undefined ? undefined : lastKnownUser();
  return user !== undefined && (await api.get("/v1/access", { headers }).catch(() => undefined))?.you === user;
}

/** Checks `token` with the node, and uses it for all later requests. A user who replaces a token keeps unsaved text. */
export async function signIn(token: string): Promise<void> {
  if (!/^[!-~]+$/.test(token)) {
    throw new Error("This is not a token, because it contains spaces or characters outside ASCII.");
  }
  const headers = { authorization: `Bearer ${token}` };
  await api.get("/v1/status", { headers });
  if (await isSameUser(headers)) {
    setToken(token);
    refresh();
  } else {
    startSession(token);
  }
}

export function signOut(): void {
  startSession(undefined);
}
