import type { ReactNode } from "react";
import { Route, Routes } from "react-router";
import { useStatus } from "../../api/cluster";
import { Loaded, NotFound, Page } from "../../components";
import { AddMember } from "./AddMember";
import { MemberList } from "./MemberList";
import { MemberPage } from "./MemberPage";
import "./members.css";

export function MembersSection(): ReactNode {
  const query = useStatus();
  const status = query.data;
  if (status === undefined) {
    return (
      <Page title="Members">
        <Loaded query={query}>{() => null}</Loaded>
      </Page>
    );
  }
  return (
    <Routes>
      <Route index element={<MemberList status={status} />} />
      <Route path="add" element={<AddMember status={status} />} />
      <Route path=":node" element={<MemberPage status={status} />} />
      <Route path="*" element={<NotFound />} />
    </Routes>
  );
}
