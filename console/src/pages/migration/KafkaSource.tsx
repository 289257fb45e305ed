import type { ReactNode } from "react";
import type { Schemas } from "../../api/types";
import { Cli, Message, Notice } from "../../components";
import { cli } from "../../format/shell";
import { isRunning } from "./pair";

/** Shows the problems and the next step of a migration from Kafka. */
export function KafkaSource({ details, at }: { details: Schemas["MigrationDetails"]; at: string[] }): ReactNode {
  const { kafka } = details;
  const isSwitched = details.stage === "switched";
  if (kafka == null || !(isSwitched || isRunning(details))) {
    return null;
  }
  const from = `kafka://${kafka.brokers.join(",")}`;
  return (
    <>
      {Object.entries(kafka.problems).map(([topic, problem]) => (
        <Notice
          key={topic}
          tone="danger"
          title={`Topic ${topic} ${isSwitched ? "is still in use at the source" : "is not being copied"}.`}
        >
          <Message text={problem} />
        </Notice>
      ))}
      {Object.entries(kafka.late_groups ?? {}).map(([group, use]) => (
        <Notice key={group} tone="danger" title={`Group ${group} has used the source since the switch.`}>
          <Message text={use} />
        </Notice>
      ))}
      {Object.entries(kafka.skipped ?? {}).map(([topic, offsets]) => (
        <Notice key={topic} tone="warning" title={`The copy of topic ${topic} has skipped offsets.`}>
          <Message text={offsets} />
        </Notice>
      ))}
      <p>
        {isSwitched
          ? "The topics accept producers. When no client uses the source any more, run:"
          : "The copies reject producers. To switch, which cannot be reverted, stop the source's clients and run:"}
      </p>
      <Cli command={isSwitched ? cli("migrate", "finalize", at) : cli("migrate", "switch", "--from", from, at)} />
    </>
  );
}
