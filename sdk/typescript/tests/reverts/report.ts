// Prints the figures of both binaries side by side.

function quantile(values: number[], part: number): number {
  const sorted = values.toSorted((one, other) => one - other);
  const position = (sorted.length - 1) * part;
  const [below = NaN, above = NaN] = [sorted[Math.floor(position)], sorted[Math.ceil(position)]];
  return below + (above - below) * (position % 1);
}

function format(value: number): string {
  return value >= 100 ? Math.round(value).toLocaleString("en-US") : value.toPrecision(3);
}

function range(values: number[], margin = 0): string {
  return `${format(quantile(values, margin))}–${format(quantile(values, 1 - margin))}`;
}

/** Named figures, each with one value per round and binary. */
export class Figures {
  private readonly figures = new Map<string, { current: number[]; baseline: number[] }>();

  add({ isCurrent }: { isCurrent: boolean }, name: string, value: number): void {
    const figure = this.figures.get(name) ?? { current: [], baseline: [] };
    this.figures.set(name, figure);
    (isCurrent ? figure.current : figure.baseline).push(value);
  }

  /** Prints medians. The ratio is the median of the ratios within each round. */
  print(title: string, [first, second] = ["current", "baseline"]): void {
    console.log(`\n| ${title} | ${first} (range) | ${second} (range) | ratio | its quartiles | its range | rounds |`);
    console.log(`|---${"|--:".repeat(6)}|`);
    for (const [name, { current, baseline }] of this.figures) {
      const ratios = current.map((value, round) => value / (baseline[round] ?? NaN));
      const medians = [current, baseline].map((values) => `${format(quantile(values, 0.5))} (${range(values)})`);
      const ratio = [`${format(quantile(ratios, 0.5))}×`, range(ratios, 0.25), range(ratios)];
      console.log(`| ${[name, ...medians, ...ratio, ratios.length].join(" | ")} |`);
    }
  }
}
