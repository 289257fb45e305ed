import { Pause, Play } from "lucide-react";
import type { ReactNode } from "react";
import { endingEvent } from "../../api/changeEvents";
import { api } from "../../api/client";
import type { Schemas } from "../../api/types";
import { Action, Card } from "../../components";
import { plural } from "../../format";
import { cli } from "../../format/shell";
import { movesOf, versionOf, type Change } from "./change";
import { Conversion } from "./Conversion";
import { Task, type TaskState } from "./Task";

type Scan = Schemas["IndexRecord"] | Schemas["MoveRecord"];

function ScanTask({
  name,
  scan,
  conflicts,
  note,
}: {
  name: string;
  scan: Scan;
  conflicts: number;
  note?: string;
}): ReactNode {
  const unfinished: TaskState = scan.paused ? "paused" : "running";
  const state = scan.done_ms == null ? unfinished : conflicts > 0 ? "blocked" : "done";
  return (
    <Task name={name} state={state} problems={scan.samples}>
      {plural(scan.looked, "row")} scanned.
      {state === "running" && ` The limit is ${plural(scan.rows_per_second, "row")} per second.`}
      {conflicts > 0 && ` Conflicts: ${plural(conflicts, "row")}.`}
      {scan.failed > 0 && ` Failures: ${plural(scan.failed, "row")}.`} {note}
    </Task>
  );
}

function PauseOrResume({ app, isPaused }: { app: string; isPaused: boolean }): ReactNode {
  const label = isPaused ? "Resume" : "Pause";
  return (
    <Action
      label={label}
      title={`${label} row processing of ${app}`}
      icon={isPaused ? Play : Pause}
      small
      permission={`change ${app}`}
      undo={{ possible: true, detail: `You can ${isPaused ? "pause" : "resume"} it at any time.` }}
      command={cli("app", "convert", app, isPaused ? "--resume" : "--pause")}
      run={() => api.post("/v1/apps/{app}/conversion", { path: { app }, body: { paused: !isPaused } })}
      success={`Row processing is ${isPaused ? "resumed" : "paused"}.`}
    >
      <p>This applies to all of the application's row conversions, index builds and table moves.</p>
    </Action>
  );
}

/** Returns the tables that will be converted when the change is finalized. */
function reshapedTables(change: Change): Schemas["TableSpec"][] {
  const [before, after] = [change.upgrade?.from, change.upgrade?.to].map(
    (version) => versionOf(change, version)?.manifest.tables ?? [],
  );
  return after?.filter(({ name, shape }) => before?.some((old) => old.name === name && old.shape !== shape)) ?? [];
}

/** Shows the index builds and table moves that precede a switch, and the row conversions that follow a change. */
export function TableWork({ change }: { change: Change }): ReactNode {
  const { app } = change;
  const indexes = app?.indexes?.filter((index) => index.change === change.id) ?? [];
  const moves = movesOf(change);
  // The entry that ends a change starts its conversions.
  const conversions = app?.conversions?.filter(({ since_ms }) => since_ms === endingEvent(change)?.time_ms) ?? [];
  const planned = change.stage === "switched" ? reshapedTables(change) : [];
  const started = [...indexes, ...moves, ...conversions];
  if (!app || started.length + planned.length === 0) {
    return null;
  }
  const unfinished = started.filter((task) => task.done_ms == null);
  return (
    <Card
      title="Tables"
      actions={
        unfinished.length > 0 ? (
          <PauseOrResume app={app.name} isPaused={unfinished.some(({ paused }) => paused)} />
        ) : undefined
      }
    >
      {indexes.map((index) => (
        <ScanTask
          key={`${index.table} ${index.name}`}
          name={`Build index ${index.name} of table ${index.table}`}
          scan={index}
          conflicts={index.duplicates}
        />
      ))}
      {moves.map((move) => (
        <ScanTask
          key={`${move.from} ${move.to}`}
          name={`Move table ${move.from} to ${move.to}`}
          scan={move}
          conflicts={move.clashes}
          note={move.switched ? "Writes are copied back until the change is finalized." : "New writes are copied too."}
        />
      ))}
      {planned.map(({ name }) => (
        <Task key={name} name={`Convert the rows of table ${name}`} state="waiting">
          The conversion starts when the change is finalized. Until then, each row is converted when it is read.
        </Task>
      ))}
      {conversions.map((conversion) => (
        <Conversion key={conversion.table} app={app} conversion={conversion} />
      ))}
    </Card>
  );
}
