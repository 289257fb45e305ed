// The library for writing Seachange applications. docs/reference/typescript-sdk.md describes it.

export { application, type Application, type ExpectedDifference, type Move } from "./application.js";
export { blobs, type BlobReference } from "./blob.js";
export { resultHandler, type Call, type CallResponse, type CallResult, type ResultHandler } from "./call.js";
export { config, type Config } from "./config.js";
export type { Caller, Context, QueryContext } from "./context.js";
export { command, query, type Cast, type Command, type Query } from "./handler.js";
export { aggregate, type Aggregate } from "./migrations/aggregate.js";
export { byField, byPrefix, shared, type Grouped } from "./migrations/grouping.js";
export { convertGroups } from "./migrations/groups.js";
export { baseline, migration, type Migration } from "./migrations/history.js";
export { undo, type Part } from "./migrations/part.js";
export { convertCalls, convertTimers, type Keys } from "./migrations/payloads.js";
export { convertRows, renameTable } from "./migrations/rows.js";
export type { Key } from "./native.js";
export { Refusal } from "./refusal.js";
export type { IndexRange, KeyRange, Row } from "./scan.js";
export { s, type Infer, type Json, type Schema } from "./schema.js";
export { step, type Group, type Grouping, type Step } from "./step.js";
export { stream, type Stream } from "./stream.js";
export { chain, conversion, table, type Chain, type Conversion, type Index, type Table } from "./table.js";
