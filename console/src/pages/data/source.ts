import { useQuery, type UseQueryResult } from "@tanstack/react-query";
import { api } from "../../api/client";
import { ApiError } from "../../api/error";
import type { Schemas } from "../../api/types";

/** The application whose tables are the collections. */
export const DOCUMENTS = "documents";

/** A table or a collection. */
export interface Source {
  app: string;
  table: string;
  indexes: Schemas["IndexSpec"][];
  /** The rules, if the table is a collection. */
  rules?: Schemas["CollectionRules"];
}

/** Returns whether the table has the versions or the file chunks of all collections. */
export function isInternal({ app, table }: Source): boolean {
  return app === DOCUMENTS && ["history", "pieces"].includes(table);
}

export function retainsVersions({ rules }: Source): boolean {
  return Boolean(rules?.versions) || Boolean(rules?.versions_for_ms);
}

/** Lists the collections. There are none if a user's own application has the name `documents`. */
export async function readCollections(signal?: AbortSignal): Promise<Source[]> {
  try {
    const { collections } = await api.get("/v1/collections", { signal });
    return collections.map(({ name, rules }) => ({ app: DOCUMENTS, table: name, indexes: rules.indexes ?? [], rules }));
  } catch (error) {
    if (error instanceof ApiError && [404, 409].includes(error.status)) {
      return [];
    }
    throw error;
  }
}

async function readSource(app: string, table: string, signal: AbortSignal): Promise<Source> {
  const collections = app === DOCUMENTS ? await readCollections(signal) : [];
  const collection = collections.find((candidate) => candidate.table === table);
  if (collection) {
    return collection;
  }
  const { tables, indexes = {} } = await api.get("/v1/apps/{app}/tables", { path: { app }, signal });
  if (!tables.some(({ name }) => name === table)) {
    throw new ApiError("unknown_table", 404, `The application ${app} has no table ${table}.`);
  }
  return { app, table, indexes: indexesOf(indexes, table) };
}

/** Looks up a table's indexes. A table can have the name of an inherited property, such as `constructor`. */
export function indexesOf(byTable: Record<string, Schemas["IndexSpec"][]>, table: string): Schemas["IndexSpec"][] {
  return new Map(Object.entries(byTable)).get(table) ?? [];
}

export function useSource(app: string, table: string): UseQueryResult<Source> {
  return useQuery({
    queryKey: ["data", "source", app, table],
    queryFn: ({ signal }) => readSource(app, table, signal),
    refetchInterval: 10_000,
  });
}
