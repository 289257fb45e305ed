import "./changes.css";
import type { ReactNode } from "react";
import { Route, Routes, useParams } from "react-router";
import { NotFound } from "../../components";
import { ChangeList } from "./ChangeList";
import { ChangePage } from "./ChangePage";

function ChangeRoute(): ReactNode {
  const { id = "" } = useParams();
  return /^\d{1,15}$/.test(id) ? <ChangePage key={id} id={Number(id)} /> : <NotFound />;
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
