// Lets schema libraries do their first-use work before the heap is saved. Otherwise, every call would repeat it.
import { ANYTHING, librarySchemas, type JsonSchema } from "../schema.js";

/** The build appends this function to the bundle. It returns JSON samples for each of `librarySchemas`. */
declare const seachangeSamples: (() => string[][]) | undefined;

/** Zod 4.7 compiles an object's schema at its third use. Every call would do that if the build stopped just before. */
const REPETITIONS = 8;

export function warmLibraries(): void {
  if (typeof seachangeSamples !== "function") return;
  for (const [position, samples] of seachangeSamples().entries()) {
    for (const sample of samples) {
      const results = new Set(Array.from({ length: REPETITIONS }, () => resultOf(position, sample)));
      // The build then omits this schema's samples.
      if (results.size > 1) throw new Error("a refinement has side effects");
    }
  }
}

function resultOf(position: number, sample: string): string {
  try {
    return ANYTHING.stringify(librarySchemas[position]?.validate(ANYTHING.parse(sample)));
  } catch {
    // A refinement may assume that its value is valid, and a result need not be JSON.
    return "";
  }
}

export function describeLibraries(): JsonSchema[] {
  return librarySchemas.map(({ toJSON }) => {
    try {
      const schema = toJSON();
      ANYTHING.stringify(schema);
      return schema;
    } catch {
      return {};
    }
  });
}
