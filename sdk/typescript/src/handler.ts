import type { Context, QueryContext } from "./context.js";
import { ANYTHING, type Schema } from "./schema.js";

/** A jq program that converts one version of a payload or an event to another. */
export interface Cast {
  from: number;
  to: number;
  program: string;
}

/** Excludes promises, because a handler must finish within its log entry. */
export type Synchronous<R> = R extends PromiseLike<unknown> ? never : R;

interface Declaration<C, P, R> {
  /** Without a schema, any JSON payload is accepted. */
  payload?: Schema<P>;
  /** Without a schema, the handler can return any JSON value, or nothing. */
  reply?: Schema<R>;
  run(context: C, payload: P): R & Synchronous<R>;
}

export interface CommandOptions {
  /** The payload version. The default is 1. Declare the command once for each version that the code accepts. */
  version?: number;
  /** Whether only timers and the results of calls can run the command. */
  internal?: boolean;
  /** Programs that convert payloads of earlier versions. */
  upcasts?: Cast[];
}

export interface Handler<C, P, R> {
  readonly name: string;
  readonly payload: Schema<P>;
  readonly reply: Schema<R>;
  run(context: C, payload: P): R;
}

export interface Command<P = unknown, R = unknown> extends Handler<Context, P, R>, Required<CommandOptions> {}

export type Query<P = unknown, R = unknown> = Handler<QueryContext, P, R>;

function handler<C, P, R>(name: string, declaration: Declaration<C, P, R>): Handler<C, P, R> {
  const { payload = ANYTHING as Schema<P>, reply = ANYTHING as Schema<R> } = declaration;
  // eslint-disable-next-line @typescript-eslint/unbound-method -- A handler does not use `this`.
  return { name, payload, reply, run: declaration.run };
}

/** Declares a command. List it in the application's `commands`. */
export function command<P = void, R = void>(
  name: string,
  declaration: Declaration<Context, P, R> & CommandOptions,
): Command<P, R> {
  const { version = 1, internal = false, upcasts = [] } = declaration;
  return { ...handler(name, declaration), version, internal, upcasts };
}

/** Declares a query. List it in the application's `queries`. */
export function query<P = void, R = void>(name: string, declaration: Declaration<QueryContext, P, R>): Query<P, R> {
  return handler(name, declaration);
}
