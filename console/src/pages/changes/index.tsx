import type { ReactNode } from "react";
import { Route, Routes } from "react-router";
import { NotFound } from "../../components";

export function ChangesSection(): ReactNode {
  return (
    <Routes>
      <Route path="*" element={<NotFound />} />
    </Routes>
  );
}
