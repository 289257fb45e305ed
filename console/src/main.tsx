import "./styles/theme.css";
import "./styles/base.css";
import "./styles/components.css";
import { QueryClientProvider } from "@tanstack/react-query";
import { StrictMode } from "react";
import { createRoot } from "react-dom/client";
import { HashRouter } from "react-router";
import { supportsExactJson } from "./api/json";
import { queryClient } from "./api/query";
import { App } from "./shell/App";
import { applyStoredTheme } from "./shell/theme";

applyStoredTheme();
const root = document.getElementById("root");
if (root) {
  createRoot(root).render(
    supportsExactJson ? (
      <StrictMode>
        <QueryClientProvider client={queryClient}>
          <HashRouter useTransitions={false}>
            <App />
          </HashRouter>
        </QueryClientProvider>
      </StrictMode>
    ) : (
      <main className="centered">
        <p>This browser cannot read large integers exactly. Use Chrome 116, Firefox 135, Safari 18.4 or later.</p>
      </main>
    ),
  );
}
