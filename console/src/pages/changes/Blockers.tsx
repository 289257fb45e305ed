import type { ReactNode } from "react";
import { useNow } from "../../activity/clock";
import { Card, Message, Notice } from "../../components";
import { formatDuration } from "../../format";
import type { Change } from "./change";
import { ProceedWithout } from "./ProceedWithout";
import { needsOperator, remedyFor } from "./remedies";

/** Shows what the change is waiting for, and what to do about it. */
export function Blockers({ change }: { change: Change }): ReactNode {
  const now = useNow();
  if (change.blockers.length === 0) {
    return null;
  }
  return (
    <Card
      title={change.blockers.some(needsOperator) ? "Blocked" : "Waiting"}
      actions={<ProceedWithout change={change} />}
    >
      {change.blockers.map((blocker, position) => {
        const { title, tone, advice } = remedyFor(blocker);
        const waitedMs = now - blocker.since_ms;
        return (
          <Notice key={position} tone={tone} title={title}>
            <p>
              <Message
                text={
                  blocker.name && blocker.what.startsWith(`${blocker.name} `) ? `node ${blocker.what}` : blocker.what
                }
              />
            </p>
            <p className="muted">
              {advice} {waitedMs >= 1000 && `Waiting for ${formatDuration(waitedMs)}.`}
            </p>
          </Notice>
        );
      })}
    </Card>
  );
}
