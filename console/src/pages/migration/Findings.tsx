import { CircleCheck } from "lucide-react";
import type { ReactNode } from "react";
import type { Schemas } from "../../api/types";
import { Badge, Card, Checkbox, Empty, Message, Table, type Tone } from "../../components";
import { sentence } from "../../format";

type Finding = Schemas["TakeoverFinding"];

const TONES: Record<Finding["status"], Tone> = {
  blocked: "danger",
  loss: "danger",
  accepted: "warning",
  waiting: "info",
  change: "info",
  warning: "warning",
  unverified: "warning",
  note: "neutral",
};

function isLoss({ status, name }: Finding): boolean {
  return (status === "loss" || status === "accepted") && Boolean(name);
}

interface LossesProps {
  findings: Finding[];
  accepted: string[];
  onChange: (accepted: string[]) => void;
  children: ReactNode;
}

/** Lists the data that would stay behind, with a checkbox for each name that the request has to accept. */
export function Losses({ findings, accepted, onChange, children }: LossesProps): ReactNode {
  const losses = findings.filter(isLoss);
  const names = [...new Set([...losses.map(({ name = "" }) => name), ...accepted])].sort();
  return (
    <Card title="What stays behind" description="Nothing is left behind unless you accept it by name.">
      {names.length === 0 && <Empty icon={CircleCheck} title="The dry run found no data that would stay behind" />}
      {names.map((name) => (
        <Checkbox
          key={name}
          label={
            <>
              Leave behind <code>{name}</code>
            </>
          }
          hint={losses
            .filter((loss) => loss.name === name)
            .map(({ message }) => (
              <p key={message}>
                <Message text={message} />
              </p>
            ))}
          checked={accepted.includes(name)}
          onChange={(checked) => onChange(checked ? [...accepted, name] : accepted.filter((other) => other !== name))}
        />
      ))}
      {children}
    </Card>
  );
}

export function OtherFindings({ findings }: { findings: Finding[] }): ReactNode {
  return (
    <Card title="Other findings" flush>
      <Table
        label="Other findings"
        rows={findings.filter((finding) => !isLoss(finding))}
        rowKey={(_finding, position) => position}
        empty={<Empty icon={CircleCheck} title="There are no other findings" />}
        columns={[
          { header: "Status", cell: ({ status }) => <Badge tone={TONES[status]}>{sentence(status)}</Badge> },
          { header: "Name", cell: ({ name }) => name && <code>{name}</code> },
          { header: "Finding", cell: ({ message }) => <Message text={message} /> },
        ]}
      />
    </Card>
  );
}
