import { CircleCheck } from "lucide-react";
import { useSyncExternalStore, type ReactNode } from "react";
import { Store } from "../api/store";

const VISIBLE_MS = 5000;

const toasts = new Store<{ id: number; text: string }[]>([]);
let nextId = 0;

/** Briefly reports that an action succeeded. */
export function toast(text: string): void {
  const id = nextId++;
  toasts.set([...toasts.get(), { id, text }]);
  setTimeout(() => toasts.set(toasts.get().filter((shown) => shown.id !== id)), VISIBLE_MS);
}

export function Toasts(): ReactNode {
  return (
    <div className="toasts" role="status">
      {useSyncExternalStore(toasts.subscribe, toasts.get).map(({ id, text }) => (
        <div key={id} className="toast">
          <CircleCheck size={16} className="text-good" aria-hidden />
          {text}
        </div>
      ))}
    </div>
  );
}
