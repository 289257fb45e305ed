import type { Schema } from "./schema.js";

/** A value in the manifest's `[config]`. Read it with `context.config`. */
export interface Config<T> {
  readonly name: string;
  readonly schema: Schema<T>;
  /** The value that the build writes to the manifest. */
  readonly value: T;
}

/** Declares a configuration value. List it in the application's `config`. */
export function config<T>(name: string, schema: Schema<T>, value: NoInfer<T>): Config<T> {
  return { name, schema, value };
}
