import type { ReactNode } from "react";
import { Badge, Progress, type Tone } from "../../components";
import { formatDuration } from "../../format";

export type TaskState = "running" | "paused" | "waiting" | "blocked" | "done" | "stopped";

const STATES: Record<TaskState, [label: string, tone: Tone]> = {
  running: ["In progress", "info"],
  paused: ["Paused", "warning"],
  waiting: ["Waiting", "neutral"],
  blocked: ["Blocked", "warning"],
  done: ["Done", "good"],
  stopped: ["Stopped", "neutral"],
};

interface TaskProps {
  name: string;
  state: TaskState;
  /** The completed part, from 0 to 1. Without it, a running task has a bar that shows only activity. */
  fraction?: number;
  remainingMs?: number;
  /** The rows that could not be processed, each with its reason. */
  problems?: string[];
  children: ReactNode;
}

/** The progress of one piece of background work. */
export function Task({ name, state, fraction, remainingMs, problems = [], children }: TaskProps): ReactNode {
  const [label, tone] = STATES[state];
  const isRunning = state === "running";
  return (
    <div className="task" role="group" aria-label={name}>
      <div className="row">
        <h3>{name}</h3>
        <Badge tone={tone}>{label}</Badge>
        <span className="task-estimate">
          {fraction !== undefined && `${Math.floor(fraction * 100)}%`}
          {isRunning &&
            remainingMs !== undefined &&
            ` · about ${formatDuration(Math.max(1000, remainingMs))} remaining`}
        </span>
      </div>
      {fraction !== undefined && <Progress label={name} value={fraction} total={1} tone={tone} />}
      {fraction === undefined && isRunning && (
        <div className="progress task-activity" role="progressbar" aria-label={name} />
      )}
      <p className="muted">{children}</p>
      {problems.length > 0 && (
        <pre className="code-block" tabIndex={0}>
          {problems.join("\n")}
        </pre>
      )}
    </div>
  );
}
