import { Eraser } from "lucide-react";
import type { ReactNode } from "react";
import { api } from "../../api/client";
import { useStatus } from "../../api/cluster";
import { Action } from "../../components";
import { keyLabel, type Key } from "./keys";
import type { Row } from "./rows";
import { DOCUMENTS, type Source } from "./source";
import { writeCommand } from "./writes";

/** Earlier releases ignore `for_good`, and would retain the versions. */
const ERASURE_LEVEL = 5;

/** Deletes a document with its versions and their files. `row` is absent if the document itself is already deleted. */
export function EraseDocument({ source, rowKey, row }: { source: Source; rowKey: Key; row?: Row }): ReactNode {
  const collection = source.table;
  const id = rowKey.text ?? "";
  const etag = row?.meta?.etag;
  const level = useStatus().data?.level ?? 0;
  return (
    <Action
      label="Delete permanently"
      title={`Permanently delete ${keyLabel(rowKey)}`}
      subject={etag}
      variant="danger"
      icon={Eraser}
      permission={`send ${DOCUMENTS} clear.${collection}`}
      disabledReason={level < ERASURE_LEVEL ? `This requires cluster level ${ERASURE_LEVEL}.` : undefined}
      undo={{ possible: false, detail: "The document, its earlier versions and their files are deleted." }}
      command={writeCommand(collection, {
        how: "delete",
        id,
        if_match: etag === undefined ? undefined : [etag],
        permanent: true,
      })}
      run={() =>
        api.delete("/v1/collections/{collection}/documents/{id}", {
          path: { collection, id },
          query: { for_good: true },
          headers: etag === undefined ? undefined : { "if-match": `"${etag}"` },
        })
      }
      success="The document was deleted permanently."
    >
      <p>
        Copies remain in change feeds and backups until their retention ends. The setting <code>erasure-seconds</code>{" "}
        limits how long they remain in the log and the other files of the nodes.
      </p>
    </Action>
  );
}
