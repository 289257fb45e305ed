import "./streams.css";

import type { ReactNode } from "react";
import { Route, Routes } from "react-router";

import { NotFound } from "../../components";
import { GroupPage } from "./GroupPage";
import { GroupList, SourceList } from "./Lists";
import { SourcePage } from "./SourcePage";

export function StreamsSection(): ReactNode {
  return (
    <Routes>
      <Route index element={<SourceList />} />
      <Route path="groups" element={<GroupList />} />
      <Route path="groups/show" element={<GroupPage />} />
      <Route path="stream/:name/*" element={<SourcePage kind="stream" />} />
      <Route path="topic/:name/*" element={<SourcePage kind="topic" />} />
      <Route path="*" element={<NotFound />} />
    </Routes>
  );
}
