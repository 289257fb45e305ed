/** The light and dark themes. The theme follows the operating system until the user chooses one. */

import { useSyncExternalStore } from "react";
import { Store } from "../api/store";

export type Theme = "light" | "dark";

const STORAGE_KEY = "seachange-theme";
const prefersDark = matchMedia("(prefers-color-scheme: dark)");
const current = new Store<Theme>("light");

/** Runs `action` on the browser's storage, which throws if the user has blocked it. */
function withStorage<T>(action: (storage: Storage) => T): T | undefined {
  try {
    return action(localStorage);
  } catch {
    return undefined;
  }
}

function apply(theme: Theme): void {
  document.documentElement.dataset.theme = theme;
  current.set(theme);
}

export function applyStoredTheme(): void {
  const stored = withStorage((storage) => storage.getItem(STORAGE_KEY));
  const system = prefersDark.matches ? "dark" : "light";
  apply(stored === "light" || stored === "dark" ? stored : system);
}

prefersDark.addEventListener("change", applyStoredTheme);

export function chooseTheme(theme: Theme): void {
  withStorage((storage) => storage.setItem(STORAGE_KEY, theme));
  apply(theme);
}

export function useTheme(): Theme {
  return useSyncExternalStore(current.subscribe, current.get);
}
