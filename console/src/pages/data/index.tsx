import "./data.css";
import type { ReactNode } from "react";
import { Route, Routes, useParams, useSearchParams } from "react-router";
import { Loaded, NotFound, Page } from "../../components";
import { keyOfSearch, tablePath } from "./keys";
import { RowPage } from "./RowPage";
import { useSource, type Source } from "./source";
import { SourceList } from "./SourceList";
import { TablePage } from "./TablePage";

/** Shows a view of the table in the URL, once its indexes and rules are known. */
function SourceRoute({ View }: { View: (props: { source: Source }) => ReactNode }): ReactNode {
  const { app = "", table = "" } = useParams();
  const source = useSource(app, table);
  if (source.data) {
    return <View key={tablePath(source.data)} source={source.data} />;
  }
  return (
    <Page title={`${app} / ${table}`} parents={[["Data", "/data"]]}>
      <Loaded query={source}>{() => null}</Loaded>
    </Page>
  );
}

function RowRoute({ source }: { source: Source }): ReactNode {
  const key = keyOfSearch(useSearchParams()[0]);
  return key ? <RowPage key={key.hex} source={source} rowKey={key} /> : <NotFound />;
}

export function DataSection(): ReactNode {
  return (
    <Routes>
      <Route index element={<SourceList />} />
      <Route path=":app/:table" element={<SourceRoute View={TablePage} />} />
      <Route path=":app/:table/row" element={<SourceRoute View={RowRoute} />} />
      <Route path="*" element={<NotFound />} />
    </Routes>
  );
}
