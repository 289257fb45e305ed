import type { ReactNode } from "react";
import { hasCode } from "../../api/error";
import { useApi } from "../../api/query";
import { Card, ErrorNotice, Table } from "../../components";
import { formatBytes, formatCount } from "../../format";

const PURPOSES = new Map([
  ["active", "Read by the active version"],
  ["previous", "Restored by a revert"],
  ["reverted", "Restored by another upgrade"],
  ["displaced", "Displaced by a later write"],
]);

/** Shows the count and size of an application's remainders, if it has any. */
export function Remainders({ app }: { app: string }): ReactNode {
  const { data, error } = useApi("/v1/apps/{app}/remainders", { path: { app } }, { pollMs: 5000 });
  // Older releases lack the route.
  if (!data && error && !hasCode(error, "not_found")) {
    return <ErrorNotice error={error} title="The remainders could not be loaded." />;
  }
  if (!data?.remainders.length) {
    return null;
  }
  return (
    <Card
      title="Remainders"
      description="Values that are retained because a conversion or a move would lose them."
      flush
    >
      <Table
        label="Remainders"
        rows={data.remainders}
        rowKey={(_summary, position) => position}
        columns={[
          { header: "Table", cell: ({ table }) => table },
          { header: "Version", cell: ({ version }) => version ?? "–" },
          { header: "Status", cell: ({ purpose }) => PURPOSES.get(purpose) ?? purpose },
          { header: "Count", kind: "number", cell: ({ count }) => formatCount(count) },
          { header: "Size", kind: "number", cell: ({ bytes }) => formatBytes(bytes) },
        ]}
      />
    </Card>
  );
}
