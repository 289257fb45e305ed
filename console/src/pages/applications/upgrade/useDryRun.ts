import { keepPreviousData, useQuery, type UseQueryResult } from "@tanstack/react-query";
import { useId, useMemo } from "react";
import { useHealth, useStatus } from "../../../api/cluster";
import type { Schemas } from "../../../api/types";
import type { Application } from "../manifest";
import { explainPending, memberChecks, nativeChecks, timerChecks, type Check } from "./checks";
import { dryRun } from "./deploy";
import type { ParsedOptions } from "./options";
import type { Package } from "./package";

/** The pause after an option changes, so that typing does not send a dry run for each key. */
const TYPING_PAUSE_MS = 250;

export interface DryRunState {
  query: UseQueryResult<Schemas["DryRun"]>;
  /** The cluster's checks and the console's own. */
  checks: Check[];
}

/** Runs a dry run whenever the options or the application's state change. `contents` must not change. */
export function useDryRun(contents: Package, options: ParsedOptions, application?: Application): DryRunState {
  const state = [application?.in_force, application?.change, application?.reversible];
  const query = useQuery({
    queryKey: ["dry run", useId(), options.fields, state],
    queryFn: async ({ signal }) => {
      await new Promise((resolve) => setTimeout(resolve, TYPING_PAUSE_MS));
      return dryRun(contents, options.fields, signal);
    },
    enabled: Object.keys(options.errors).length === 0,
    placeholderData: keepPreviousData,
    gcTime: 0,
  });
  const status = useStatus().data;
  const members = useHealth().data?.overview.members ?? [];
  // The manifest's fields have their declared types only if the node has accepted it.
  const level = query.data && status?.level;
  const timers = useMemo(() => (level === undefined ? [] : timerChecks(contents, level)), [contents, level]);
  const own = status
    ? [...timers, ...nativeChecks(contents, status), ...memberChecks(members, contents, status.level)]
    : [];
  return { query, checks: query.data ? [...query.data.checks.map(explainPending), ...own] : [] };
}
