/** Unsaved edits. They are in the query cache, so they survive navigation, and end when the user signs out. */

import { useState } from "react";
import { queryClient } from "../../api/query";
import type { Row } from "./rows";

export interface Draft {
  id: string;
  text: string;
  /** The text with which the editor opened. */
  initialText: string;
  /** The version that the edit started from. Polling never changes it. */
  base?: Row;
  /** Absent until the user chooses. */
  keepsExpiry?: boolean;
  /** Whether an attempt to save the draft had an unknown outcome. */
  mayBeSaved?: boolean;
}

const DRAFTS = ["data", "draft"];
queryClient.setQueryDefaults(DRAFTS, { gcTime: Infinity });

export function isDirty(draft: Draft | undefined): draft is Draft {
  return draft !== undefined && draft.text !== draft.initialText;
}

addEventListener("beforeunload", (event) => {
  if (queryClient.getQueriesData<Draft>({ queryKey: DRAFTS }).some(([, draft]) => isDirty(draft))) {
    event.preventDefault();
  }
});

/** Returns the draft of a document, or of a new one if `id` is absent. The arguments must not change. */
export function useDraft(collection: string, id?: string): [Draft | undefined, (draft: Draft | undefined) => void] {
  const queryKey = [...DRAFTS, collection, id ?? null];
  const [draft, setDraft] = useState(() => queryClient.getQueryData<Draft>(queryKey));
  const store = (next: Draft | undefined): void => {
    setDraft(next);
    if (isDirty(next)) {
      queryClient.setQueryData(queryKey, next);
    } else {
      queryClient.removeQueries({ queryKey, exact: true });
    }
  };
  return [draft, store];
}
