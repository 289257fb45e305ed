import "./changes.css";
import type { ReactNode } from "react";
import { Route, Routes, useParams } from "react-router";
import { useIsRetired } from "../../api/cluster";
import { NotFound } from "../../components";
import { ChangeList } from "./ChangeList";
import { ChangePage } from "./ChangePage";

function ChangeRoute(): ReactNode {
  const { id = "" } = useParams();
  // After a takeover, the same id means another change, which must not inherit an open dialog.
  const isRemote = useIsRetired();
  return /^\d{1,15}$/.test(id) ? (
    <ChangePage key={`${isRemote} ${id}`} id={Number(id)} isRemote={isRemote} />
  ) : (
    <NotFound />
  );
}

export function ChangesSection(): ReactNode {
  return (
    <Routes>
      <Route index element={<ChangeList />} />
      <Route path=":id" element={<ChangeRoute />} />
      <Route path="*" element={<NotFound />} />
    </Routes>
  );
}
