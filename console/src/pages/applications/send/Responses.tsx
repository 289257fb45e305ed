import { MessageSquareCode } from "lucide-react";
import { useEffect, useRef, type ReactNode } from "react";
import { Badge, Button, Card, Empty, ErrorNotice, Json, Notice, type Tone } from "../../../components";
import { formatClock, formatCount } from "../../../format";
import type { Outcome, Submission } from "./submit";

export interface Exchange {
  id: number;
  timeMs: number;
  submission: Submission;
  /** Absent until the response arrives. */
  outcome?: Outcome;
}

const BADGES: Record<Outcome["kind"], [string, Tone]> = {
  applied: ["Applied", "good"],
  answered: ["Succeeded", "good"],
  refused: ["Refused", "warning"],
  failed: ["Failed", "danger"],
  unknown: ["Outcome unknown", "warning"],
  expired: ["Outcome unknown", "warning"],
};

function Details({ outcome, onRetry }: { outcome: Outcome; onRetry: () => void }): ReactNode {
  if ("reply" in outcome) {
    return outcome.replyBase64 == null ? (
      <Json value={outcome.reply ?? null} />
    ) : (
      <>
        <p className="muted">The reply is not JSON. In base64:</p>
        <Json value={outcome.replyBase64} />
      </>
    );
  }
  return (
    <>
      <ErrorNotice error={outcome.error} />
      {outcome.kind === "unknown" && (
        <div className="app-item">
          <p>The command may have been applied. A retry uses the same session, so it cannot be applied twice.</p>
          <Button onClick={onRetry}>Retry safely</Button>
        </div>
      )}
      {outcome.kind === "expired" && (
        <Notice tone="warning">
          The session has expired, so the cluster no longer knows whether it applied the first attempt. Check the data
          before you send the command again.
        </Notice>
      )}
    </>
  );
}

interface ResponsesProps {
  /** The newest first. */
  exchanges: Exchange[];
  onRetry: (submission: Submission) => void;
}

export function Responses({ exchanges, onRetry }: ResponsesProps): ReactNode {
  const log = useRef<HTMLDivElement>(null);
  const latest = exchanges[0];
  // Below a long form, the button is far from the newest response.
  useEffect(() => {
    if (latest) {
      log.current?.firstElementChild?.scrollIntoView({ block: "nearest" });
    }
  }, [latest]);
  return (
    <div ref={log} className="stack app-column" role="log" aria-label="Responses">
      {exchanges.length === 0 && (
        <Card>
          <Empty icon={MessageSquareCode} title="No responses yet">
            The application’s reply and its log index appear here.
          </Empty>
        </Card>
      )}
      {exchanges.map(({ id, timeMs, submission, outcome }) => {
        const [label, tone] = outcome ? BADGES[outcome.kind] : (["Waiting…", "neutral"] as const);
        const index = outcome && "index" in outcome ? outcome.index : undefined;
        return (
          <Card
            key={id}
            title={submission.name}
            description={`${formatClock(timeMs)}${index === undefined ? "" : ` · index ${formatCount(index)}`}`}
            actions={<Badge tone={tone}>{label}</Badge>}
          >
            {submission.payload !== "" && (
              <code className="muted truncate" title={submission.payload}>
                {submission.payload}
              </code>
            )}
            {outcome && <Details outcome={outcome} onRetry={() => onRetry(submission)} />}
          </Card>
        );
      })}
    </div>
  );
}
