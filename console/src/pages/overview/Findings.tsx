import type { ReactNode } from "react";
import type { Schemas } from "../../api/types";
import { Card, Message, Notice, type Tone } from "../../components";

const TONES: Record<Schemas["HealthSeverity"], Tone> = { critical: "danger", warning: "warning", info: "info" };

export function Findings({ findings }: { findings: Schemas["HealthFinding"][] }): ReactNode {
  if (findings.length === 0) {
    return null;
  }
  return (
    <Card title="Health findings">
      {findings.map((finding, position) => (
        <Notice key={position} tone={TONES[finding.severity]} title={<Message text={finding.cause} />}>
          <Message text={finding.remedy} />
          <code className="error-code">
            {finding.severity}: {finding.code}
          </code>
        </Notice>
      ))}
    </Card>
  );
}
