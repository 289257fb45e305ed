import type { ReactNode } from "react";
import { useLocation, useSearchParams } from "react-router";
import { Button } from "../../components";

/** Links to the neighbouring pages. The API pages only forward, so the history entry holds the earlier cursors. */
export function Pager({ next }: { next?: string | null }): ReactNode {
  const [parameters, setParameters] = useSearchParams();
  const state: unknown = useLocation().state;
  const earlier = Array.isArray(state) ? state.map(String) : [];
  const cursor = parameters.get("cursor") ?? "";
  if (cursor === "" && next == null) {
    return null;
  }
  const go = (to: string, trail: string[]): void => setParameters(to === "" ? {} : { cursor: to }, { state: trail });
  return (
    <nav className="app-pager row row-end" aria-label="Pages">
      <Button small disabled={cursor === ""} onClick={() => go(earlier.at(-1) ?? "", earlier.slice(0, -1))}>
        {cursor !== "" && earlier.length === 0 ? "First page" : "Previous page"}
      </Button>
      <Button small disabled={next == null} onClick={() => go(next ?? "", [...earlier, cursor])}>
        Next page
      </Button>
    </nav>
  );
}
