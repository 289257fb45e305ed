import type { ReactNode } from "react";
import { Badge, StageBadge } from "../../components";
import type { Change } from "./change";
import { needsOperator } from "./remedies";

/** Shows a change's stage, and whether it needs an operator to continue. */
export function ChangeBadges({ change }: { change: Pick<Change, "stage" | "blockers"> }): ReactNode {
  return (
    <>
      <StageBadge stage={change.stage} /> {change.blockers.some(needsOperator) && <Badge tone="warning">Blocked</Badge>}
    </>
  );
}
