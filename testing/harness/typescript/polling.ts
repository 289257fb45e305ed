import { setTimeout } from "node:timers/promises";

/** Polls until `condition` holds. */
export async function until(what: string, condition: () => Promise<boolean>, seconds = 120): Promise<void> {
  const deadline = performance.now() + seconds * 1000;
  while (!(await condition())) {
    if (performance.now() > deadline) {
      throw new Error(`Timed out after ${seconds} s waiting for ${what}.`);
    }
    await setTimeout(20);
  }
}
