import { ShieldCheck, ShieldOff } from "lucide-react";
import type { ReactNode } from "react";
import { useNow } from "../../activity/clock";
import { lastEvent, switchEvent } from "../../api/changeEvents";
import { isInProgress } from "../../api/cluster";
import { Card, Progress } from "../../components";
import { formatCount, formatDuration, formatTime, plural } from "../../format";
import type { Change } from "./change";

const URGENT_MS = 60_000;

function Countdown({ startMs, deadlineMs }: { startMs?: number; deadlineMs: number }): ReactNode {
  const leftMs = Math.max(0, deadlineMs - useNow());
  const tone = leftMs < URGENT_MS ? "danger" : "warning";
  return (
    <div className="countdown">
      <div role="timer" aria-label="Time until the automatic revert" className={`stat-value text-${tone}`}>
        {leftMs < 1000 ? "Reverting…" : formatDuration(leftMs)}
      </div>
      {startMs !== undefined && <Progress label="Time left" value={leftMs} total={deadlineMs - startMs} tone={tone} />}
      <p className="muted">Reverts at {formatTime(deadlineMs)} unless you confirm or finalize.</p>
    </div>
  );
}

function Safeguard({ isActive, children }: { isActive: boolean; children: ReactNode }): ReactNode {
  const Icon = isActive ? ShieldCheck : ShieldOff;
  return (
    <li>
      <Icon size={16} className={isActive ? "text-good" : "muted"} aria-hidden />
      <span>{children}</span>
    </li>
  );
}

/** Shows the conditions under which the cluster reverts an unfinished upgrade. */
export function Safeguards({ change }: { change: Change }): ReactNode {
  const { upgrade, confirm_by_ms: deadlineMs } = change;
  if (upgrade?.from == null || !isInProgress(change)) {
    return null;
  }
  const { to, from, reverts_on_trap: revertsOnTrap = false, refusals, refusals_max: refusalsMax } = upgrade;
  return (
    <Card title="Automatic revert">
      {deadlineMs != null && <Countdown startMs={switchEvent(change)?.time_ms} deadlineMs={deadlineMs} />}
      <ul className="safeguards">
        {upgrade.finalize ? (
          <Safeguard isActive={false}>The upgrade is finalized at its switch, so it cannot be reverted.</Safeguard>
        ) : (
          <Safeguard isActive={revertsOnTrap}>
            {revertsOnTrap
              ? `Reverts if version ${to} traps on a command and version ${from} does not.`
              : `Does not revert if version ${to} traps.`}
          </Safeguard>
        )}
        {refusalsMax != null && (
          <Safeguard isActive>
            Reverts if version {to} refuses more than {plural(refusalsMax, "command")} that version {from} would apply:{" "}
            <strong className="nowrap">{formatCount(refusals ?? 0)} so far</strong>.
          </Safeguard>
        )}
        {lastEvent(change, "confirmed") && <Safeguard isActive={false}>Confirmed, so there is no deadline.</Safeguard>}
      </ul>
    </Card>
  );
}
