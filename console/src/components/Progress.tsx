import type { ReactNode } from "react";
import type { Tone } from "./Badge";

interface ProgressProps {
  /** The bar's accessible name. */
  label: string;
  value: number;
  total: number;
  tone?: Tone;
}

export function Progress({ label, value, total, tone = "info" }: ProgressProps): ReactNode {
  const percent = total > 0 ? Math.max(0, Math.min(100, Math.floor((value / total) * 100))) : 0;
  return (
    <div className={`progress text-${tone}`} role="progressbar" aria-label={label} aria-valuenow={percent}>
      <div style={{ width: `${percent}%` }} />
    </div>
  );
}
