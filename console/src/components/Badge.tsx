import type { ReactNode } from "react";
import type { Schemas } from "../api/types";
import { sentence } from "../format";

export type Tone = "neutral" | "info" | "good" | "warning" | "danger";

export function Badge({ tone = "neutral", children }: { tone?: Tone; children: ReactNode }): ReactNode {
  return <span className={`badge tone-${tone}`}>{children}</span>;
}

const STAGE_TONES: Record<Schemas["Stage"], Tone> = {
  preparing: "info",
  ready: "info",
  switched: "warning",
  finalized: "good",
  aborted: "neutral",
  reverted: "danger",
};

export function StageBadge({ stage }: { stage: Schemas["Stage"] }): ReactNode {
  return <Badge tone={STAGE_TONES[stage]}>{sentence(stage)}</Badge>;
}
