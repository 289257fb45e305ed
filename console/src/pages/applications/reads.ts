/** Reads that several views of an application share. */

import type { UseQueryResult } from "@tanstack/react-query";
import { useStatus } from "../../api/cluster";
import { useApi } from "../../api/query";
import type { Schemas } from "../../api/types";
import { formatCount } from "../../format";

// Manifests contain schemas and configuration, whose numbers must stay exact.
export function useApplications(): UseQueryResult<Schemas["ApplicationList"]> {
  return useApi("/v1/apps", { exact: true });
}

export function useApplication(app: string): UseQueryResult<Schemas["ApplicationInfo"]> {
  return useApi("/v1/apps/{app}", { path: { app }, exact: true });
}

export function useInternalCommands(app: string): UseQueryResult<Schemas["InternalCommands"]> {
  return useApi("/v1/apps/{app}/internal-commands", { path: { app } }, { pollMs: 5000 });
}

export function useRevertTargets(app: string): Schemas["RevertTarget"][] | undefined {
  return useInternalCommands(app).data?.revert_targets;
}

/** Returns a function that formats an application's number of failed timers, or returns `undefined` if it has none. */
export function useFailedTimerCount(): (application: string) => string | undefined {
  const all = useStatus().data?.failed_timers;
  return (name) => {
    const failed = all?.find(({ application }) => application === name);
    return failed && `${formatCount(failed.count)}${failed.truncated ? "+" : ""}`;
  };
}
