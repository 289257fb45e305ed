/** The actions that control a migration into this cluster. `at` selects this cluster in a CLI command. */

import { Pause, Play, RefreshCw } from "lucide-react";
import { useState, type ReactNode } from "react";
import { useNavigate } from "react-router";
import { api } from "../../api/client";
import { HERE } from "../../api/cluster";
import { messageOf } from "../../api/error";
import type { Schemas } from "../../api/types";
import { Action, Checkbox, Field, Notice } from "../../components";
import { formatCount } from "../../format";
import { cli } from "../../format/shell";

interface ControlProps {
  details: Schemas["MigrationDetails"];
  at: string[];
}

/** The router state with which the page of a stopped migration reports that the source was not notified. */
export interface StopState {
  withdrawalError?: string;
}

export function isStuck({ tables }: Schemas["MigrationRecord"]): boolean {
  return tables.some(({ stuck }) => stuck != null);
}

async function control(migration: number, body: Schemas["MigrationStep"]): Promise<void> {
  await api.post("/v1/migrations/{migration}", { path: { migration }, body });
}

async function withdraw(migration: number): Promise<void> {
  await api.post("/v1/migrations/{migration}/withdraw", { path: { migration } });
}

export function PauseCopy({ details: { id }, at }: ControlProps): ReactNode {
  return (
    <Action
      label="Pause"
      icon={Pause}
      small
      title={`Pause migration ${id}`}
      permission="operate"
      undo={{ possible: true, detail: "Resume the migration, and it continues where it paused." }}
      command={cli("migrate", "pause", id, at)}
      run={() => control(id, { paused: true })}
      success="The migration is paused."
    >
      <p>Changes accumulate at the source. Clients cannot move to this cluster while the migration is paused.</p>
    </Action>
  );
}

/** Resumes a migration that is paused or blocked. For one that is not, it changes only the rate limit. */
export function ResumeCopy({ details, at }: ControlProps): ReactNode {
  const { id } = details;
  const [rate, setRate] = useState("");
  const [skipsRow, setSkipsRow] = useState(false);
  const isHalted = details.paused || isStuck(details) || details.trouble != null;
  const skip = skipsRow && isStuck(details);
  const isValid = /^[1-9]\d{0,14}$/.test(rate) || (rate === "" && isHalted);
  const invalidReason = isValid ? undefined : "Enter a positive whole number.";
  return (
    <Action
      label={isHalted ? "Resume" : "Limit rate"}
      icon={isHalted ? Play : undefined}
      small
      title={isHalted ? `Resume migration ${id}` : `Limit the rate of migration ${id}`}
      permission="operate"
      undo={
        skip
          ? { possible: false, detail: "Any earlier copy of the row is deleted. It stays skipped until it changes." }
          : { possible: true, detail: "You can pause the migration or change its rate at any time." }
      }
      command={cli("migrate", "resume", id, skip && "--skip", rate !== "" && ["--rows-per-second", rate], at)}
      invalidReason={invalidReason}
      onOpenChange={() => {
        setRate("");
        setSkipsRow(false);
      }}
      run={() => control(id, { paused: false, skip, rows_per_second: rate === "" ? undefined : Number(rate) })}
    >
      {isStuck(details) && (
        <Checkbox
          label="Skip the row that cannot be imported"
          hint="The switch then requires you to accept the loss. Without this option, the migration retries the row."
          checked={skipsRow}
          onChange={setSkipsRow}
        />
      )}
      <Field
        label="Rows per second"
        hint={`The current limit is ${formatCount(details.rows_per_second)}.`}
        error={rate === "" ? undefined : invalidReason}
      >
        <input inputMode="numeric" value={rate} onChange={(event) => setRate(event.target.value.trim())} />
      </Field>
    </Action>
  );
}

export function Resynchronize({ details, at }: ControlProps): ReactNode {
  const { id } = details;
  const [body, setBody] = useState<Schemas["ResynchronizeRequest"]>({});
  const { overwrite = false, accept_restored_source: acceptsRestored = false } = body;
  const run = async (): Promise<void> => {
    await api.post("/v1/migrations/{migration}/resynchronize", { path: { migration: id }, body });
    if (details.paused) {
      await control(id, { paused: false });
    }
  };
  return (
    <Action
      label="Resynchronize"
      icon={RefreshCw}
      small
      title={`Resynchronize migration ${id}`}
      permission="operate"
      undo={{
        possible: false,
        detail:
          overwrite || acceptsRestored
            ? "The rows that the scan replaces or deletes in this cluster are lost."
            : "The scan replaces the copied rows that differ from the source. It does not change the source.",
      }}
      command={cli(
        ["migrate", "resume", id, "--resync"],
        [overwrite && "--overwrite", acceptsRestored && "--accept-restored-source"],
        at,
      )}
      disabledReason={details.engine === "journal" ? undefined : "Only a verified migration of tables can scan again."}
      onOpenChange={() => setBody({})}
      run={run}
      success="The migration is scanning the source again."
    >
      <p>The migration scans the source again. A switch has to wait until the scan is complete.</p>
      <Checkbox
        label="Overwrite local rows"
        hint="From now on, replaces rows that this cluster wrote or changed."
        checked={overwrite}
        onChange={(checked) => setBody({ ...body, overwrite: checked })}
      />
      <Checkbox
        label="Accept a restored or recovered source"
        hint="Rows that the source has lost are deleted here too."
        checked={acceptsRestored}
        onChange={(checked) => setBody({ ...body, accept_restored_source: checked })}
      />
    </Action>
  );
}

export function AbortCopy({ details, at }: ControlProps): ReactNode {
  const { id } = details;
  const navigate = useNavigate();
  const run = async (): Promise<StopState> => {
    await api.post("/v1/changes/{change}/{step}", { path: { change: id, step: "abort" }, headers: HERE, body: {} });
    try {
      await withdraw(id);
      return {};
    } catch (error) {
      return { withdrawalError: messageOf(error) };
    }
  };
  return (
    <Action
      label="Abort"
      variant="danger"
      small
      title={`Abort migration ${id}`}
      permission="operate"
      undo={{ possible: false, detail: "The copied rows are kept. A new migration has to read all rows again." }}
      command={cli("migrate", "stop", id, at)}
      run={run}
      onDone={(state) => void navigate(`/migration/${id}`, { state })}
    >
      {details.reverse_since != null && (
        <Notice tone="danger" title="This is a reverse migration.">
          Without it, you cannot revert the switch. To make the switch permanent, finalize it instead.
        </Notice>
      )}
      {details.verdict?.state === "pending" && (
        <Notice tone="warning" title="The unique indexes have not been checked yet.">
          If the application has any, copied rows can share a unique value. Run the migration again, or delete the
          copied rows, before you use them.
        </Notice>
      )}
    </Action>
  );
}

export function NotifySource({ details: { id }, at }: ControlProps): ReactNode {
  const navigate = useNavigate();
  return (
    <Action
      label="Notify source"
      small
      title={`Notify the source of migration ${id}`}
      permission="operate"
      undo={{ possible: true, detail: "A new migration registers with the source again." }}
      command={cli("migrate", "stop", id, at)}
      run={() => withdraw(id)}
      success="The source cluster has been notified."
      onDone={() => void navigate(`/migration/${id}`, { replace: true })}
    >
      <p>
        The source stops recording changes for this migration, and stops expecting a takeover. This is necessary only if
        it was not notified when the migration was aborted.
      </p>
    </Action>
  );
}
