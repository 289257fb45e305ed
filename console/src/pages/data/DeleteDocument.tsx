import { Trash2 } from "lucide-react";
import { useState, type ReactNode } from "react";
import { hasCode } from "../../api/error";
import { Action } from "../../components";
import { formatCount, formatTime } from "../../format";
import { keyLabel, type Key } from "./keys";
import type { Row } from "./rows";
import { retainsVersions, type Source } from "./source";
import { sendWrite, writeCommand, writePermission, type Write } from "./writes";

export function DeleteDocument({ source, rowKey, row }: { source: Source; rowKey: Key; row?: Row }): ReactNode {
  // The version that the user saw when the dialog opened. Polling must not advance it.
  const [seen, setSeen] = useState<Row["meta"]>();
  const write: Write = { how: "delete", id: rowKey.text, if_match: [seen?.etag ?? ""] };
  const run = async (): Promise<void> => {
    try {
      await sendWrite(source.table, write);
    } catch (error) {
      const message =
        "The document changed after you opened this dialog, so it was not deleted. Cancel, and review it.";
      throw hasCode(error, "precondition_failed") ? new Error(message) : error;
    }
  };
  return (
    <Action
      label="Delete"
      title={`Delete ${keyLabel(rowKey)}`}
      variant="danger"
      icon={Trash2}
      permission={writePermission(source.table)}
      disabledReason={row ? undefined : "The document does not exist."}
      undo={
        retainsVersions(source)
          ? { possible: true, detail: "The collection retains the deleted version, so you can write it again." }
          : { possible: false, detail: "The collection does not retain earlier versions." }
      }
      command={writeCommand(source.table, write)}
      run={run}
      success="The document was deleted."
      onOpenChange={() => setSeen(row?.meta)}
    >
      <p>
        This deletes version {formatCount(seen?.version)}, which was written at {formatTime(seen?.changed_ms)}. If the
        document has changed since, nothing is deleted.
      </p>
    </Action>
  );
}
