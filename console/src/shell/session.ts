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

/** Checks `token` with the node, and uses it for all later requests. A user who replaces a token keeps unsaved text. */
export async function signIn(token: string): Promise<void> {
  if (!/^[!-~]+$/.test(token)) {
    throw new Error("This is not a token, because it contains spaces or characters outside ASCII.");
  }
  const headers = { authorization: `Bearer ${token}` };
  await api.get("/v1/status", { headers });
  // A node that is catching up may not report the principal. That must not prevent signing in during an outage.
  const user = (await api.get("/v1/access", { headers }).catch(() => undefined))?.you;
  // While credentials are optional, a node ignores a token that it does not recognize instead of rejecting it.
  if (user === "anonymous") {
    throw new Error("The node does not recognize this token. Check that it is complete and has not expired.");
  }
  if (user !== undefined && currentToken() !== undefined && user === lastKnownUser()) {
    setToken(token);
    refresh();
  } else {
    startSession(token);
  }
}

export function signOut(): void {
  startSession(undefined);
}
