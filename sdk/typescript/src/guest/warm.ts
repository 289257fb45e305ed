// Lets schema libraries do their first-use work before the heap is saved. Otherwise, every call would repeat it.
import { ANYTHING, librarySchemas, type JsonSchema } from "../schema.js";

/** The build appends this function to the bundle. It returns JSON samples for each of `librarySchemas`. */
declare const seachangeSamples: (() => string[][]) | undefined;

export function warmLibraries(): void {
  if (typeof seachangeSamples !== "function") return;
  for (const [position, samples] of seachangeSamples().entries()) {
    for (const sample of samples) {
      // The build then omits this schema's samples.
      if (resultOf(position, sample) !== resultOf(position, sample)) throw new Error("a refinement has side effects");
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
