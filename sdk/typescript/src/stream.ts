import type { Cast } from "./handler.js";
import { native, type Key } from "./native.js";
import type { Schema } from "./schema.js";

interface Options {
  /** The version of the emitted events. The default is 1. */
  eventVersion?: number;
  /** Programs that convert events for readers of earlier versions. */
  downcasts?: Cast[];
}

/** A stream of events of type `T`. */
export class Stream<T> {
  readonly name: string;
  readonly schema: Schema<T>;
  readonly options: Options;

  /** @internal */
  constructor(name: string, schema: Schema<T>, options: Options) {
    this.name = name;
    this.schema = schema;
    this.options = options;
  }

  /** Appends an event. Events with the same key keep their order wherever they are delivered. */
  emit(key: Key | null, event: T): void {
    native.emit(this.name, key, this.schema.handle, event);
  }
}

/** Declares a stream, whose name has the form `APP.NAME`. List it in the application's `streams`. */
export function stream<T>(name: string, schema: Schema<T>, options: Options = {}): Stream<T> {
  return new Stream(name, schema, options);
}
