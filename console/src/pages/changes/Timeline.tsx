import { Check, Ellipsis, LoaderCircle, Pause, Undo2, X, type LucideIcon } from "lucide-react";
import type { ReactNode } from "react";
import { formatClock, formatCount, formatTime } from "../../format";
import type { Change } from "./change";
import { milestonesOf, type Milestone } from "./milestones";

const ICONS: Record<Milestone["state"], LucideIcon | undefined> = {
  done: Check,
  running: LoaderCircle,
  waiting: Ellipsis,
  blocked: Pause,
  pending: undefined,
  aborted: X,
  reverted: Undo2,
};

export function Timeline({ change }: { change: Change }): ReactNode {
  return (
    <ol className="timeline" aria-label="Stages">
      {milestonesOf(change).map(({ label, state, event, activity }) => {
        const Icon = ICONS[state];
        return (
          <li key={label} data-state={state} aria-current={activity === undefined ? undefined : "step"}>
            <span className="timeline-mark">{Icon && <Icon size={14} strokeWidth={3} aria-hidden />}</span>
            <strong>{label}</strong>
            <span className="timeline-detail" title={event && formatTime(event.time_ms)}>
              {event && `${formatClock(event.time_ms)} · entry ${formatCount(event.index)}`}
              {activity}
              {state === "pending" && <span className="visually-hidden">Not reached</span>}
            </span>
          </li>
        );
      })}
    </ol>
  );
}

/** The timeline as a row of dots, for a table. The stage's badge carries the same information as text. */
export function MiniTimeline({ change }: { change: Change }): ReactNode {
  return (
    <span className="mini-timeline" aria-hidden>
      {milestonesOf(change).map(({ label, state }) => (
        <i key={label} data-state={state} title={label} />
      ))}
    </span>
  );
}
