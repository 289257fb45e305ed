/** Request and response types, derived from the OpenAPI document. */

import type { components, paths } from "./schema";

export type Schemas = components["schemas"];

export type Method = "get" | "post" | "put" | "patch" | "delete";

export type Path<M extends Method> = {
  [P in keyof paths]: paths[P][M] extends { responses: unknown } ? P : never;
}[keyof paths];

type Operation<M extends Method, P extends Path<M>> = paths[P][M];

type JsonContent<T> = T extends { content: { "application/json": infer Body } } ? Body : never;

type OrUnknown<T> = [T] extends [never] ? unknown : T;

export type Reply<M extends Method, P extends Path<M>> =
  Operation<M, P> extends { responses: infer R } ? OrUnknown<JsonContent<R[keyof R & (200 | 201 | 202)]>> : never;

export interface RequestOptions {
  headers?: Record<string, string>;
  signal?: AbortSignal;
  /** Parses the response with `parseExact`. Set it if the response contains user data. */
  exact?: boolean;
  /** The time after which the request fails. The default is 15 seconds for a GET, and 60 seconds otherwise. */
  timeoutMs?: number;
}

export type Request<M extends Method, P extends Path<M>> = RequestOptions & {
  path?: Operation<M, P> extends { parameters: { path: infer T } } ? T : never;
  query?: Operation<M, P> extends { parameters: { query?: infer T } } ? T : never;
  /** A `Blob` is sent as it is, and anything else as JSON. */
  body?: Operation<M, P> extends { requestBody?: infer T } ? OrUnknown<JsonContent<T>> | Blob : never;
};
