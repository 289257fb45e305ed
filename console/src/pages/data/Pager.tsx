import { useMutation } from "@tanstack/react-query";
import { ChevronLeft, ChevronRight, ChevronsLeft } from "lucide-react";
import type { ReactNode } from "react";
import { useLocation, useSearchParams } from "react-router";
import { Button } from "../../components";
import type { RowPage, Scan } from "./rows";
import { cursorBefore, PAGE_SIZES, withParameters } from "./scan";
import type { Source } from "./source";

/** Moves between pages. The cursors of the earlier pages are in the browser's history entry, with "" for the first. */
export function Pager({ source, scan, page }: { source: Source; scan: Scan; page?: RowPage }): ReactNode {
  const [search, setSearch] = useSearchParams();
  const state: unknown = useLocation().state;
  const trail = Array.isArray(state) ? state.map(String) : [];
  const go = (cursor: string | undefined, earlier: string[]): void =>
    setSearch(withParameters(search, { cursor }), { state: earlier });

  // A page that was opened from a link has no trail.
  const first = scan.index === undefined ? page?.rows[0]?.key : undefined;
  const lookup = useMutation({ mutationFn: async () => first && cursorBefore(source, scan, first) });
  const goBack = (): void =>
    trail.length > 0
      ? go(trail.at(-1), trail.slice(0, -1))
      : lookup.mutate(undefined, { onSuccess: (cursor) => go(cursor, []) });
  const isFirst = scan.cursor === undefined;
  const isLost = !isFirst && page !== undefined && trail.length === 0 && first === undefined;
  return (
    <nav className="row" aria-label="Pages">
      {lookup.error && (
        <span role="alert" className="text-danger">
          {lookup.error.message}
        </span>
      )}
      <select
        className="data-page-size"
        aria-label="Rows per page"
        value={scan.limit}
        onChange={({ target }) => setSearch(withParameters(search, { limit: target.value }))}
      >
        {PAGE_SIZES.map((size) => (
          <option key={size} value={size}>
            {size} per page
          </option>
        ))}
      </select>
      <Button small icon={ChevronsLeft} disabled={isFirst} onClick={() => go(undefined, [])}>
        First
      </Button>
      <Button
        small
        icon={ChevronLeft}
        disabled={isFirst || lookup.isPending || (trail.length === 0 && !page)}
        disabledReason={isLost ? "This page was opened from a link. Start at the first page." : undefined}
        onClick={goBack}
      >
        Previous
      </Button>
      <Button small disabled={page?.next === undefined} onClick={() => go(page?.next, [...trail, scan.cursor ?? ""])}>
        Next
        <ChevronRight size={14} aria-hidden />
      </Button>
    </nav>
  );
}
