import { CircleCheck, X } from "lucide-react";
import { useSyncExternalStore, type ReactNode } from "react";
import { Store } from "../api/store";
import { Button } from "./Button";
import { ErrorNotice } from "./Notice";

const VISIBLE_MS = 5000;

const toasts = new Store<{ id: number; text: string; failure?: { error: unknown } }[]>([]);
let nextId = 0;

function dismiss(id: number): void {
  toasts.set(toasts.get().filter((shown) => shown.id !== id));
}

/** Briefly reports that an action succeeded. */
export function toast(text: string): void {
  const id = nextId++;
  toasts.set([...toasts.get(), { id, text }]);
  setTimeout(() => dismiss(id), VISIBLE_MS);
}

/** Reports the failure of an action whose dialog has closed. It stays until the user dismisses it. */
export function reportFailure(text: string, error: unknown): void {
  toasts.set([...toasts.get(), { id: nextId++, text, failure: { error } }]);
}

export function clearToasts(): void {
  toasts.set([]);
}

export function Toasts(): ReactNode {
  return (
    <div className="toasts" role="status">
      {useSyncExternalStore(toasts.subscribe, toasts.get).map(({ id, text, failure }) =>
        failure ? (
          <div key={id} className="toast toast-failure">
            <ErrorNotice error={failure.error} title={text} />
            <Button variant="quiet" small icon={X} aria-label="Dismiss" onClick={() => dismiss(id)} />
          </div>
        ) : (
          <div key={id} className="toast">
            <CircleCheck size={16} className="text-good" aria-hidden />
            {text}
          </div>
        ),
      )}
    </div>
  );
}
