import type { Locator, Page } from "@playwright/test";

interface DrawnText {
  text: string;
  left: number;
  right: number;
}

type Canvas = HTMLCanvasElement & { drawn?: DrawnText[] };

/** Records the text that each canvas has drawn since it was last cleared. Call it before opening the page. */
export async function recordCanvasText(page: Page): Promise<void> {
  await page.addInitScript(() => {
    const { prototype } = CanvasRenderingContext2D;
    const original = Object.getOwnPropertyDescriptors(prototype);
    prototype.clearRect = function (...area) {
      (this.canvas as Canvas).drawn = [];
      original.clearRect.value?.apply(this, area);
    };
    prototype.fillText = function (text, x, ...rest) {
      const { actualBoundingBoxLeft, actualBoundingBoxRight } = this.measureText(text);
      (this.canvas as Canvas).drawn?.push({ text, left: x - actualBoundingBoxLeft, right: x + actualBoundingBoxRight });
      original.fillText.value?.call(this, text, x, ...rest);
    };
  });
}

export function canvasText(chart: Locator): Promise<DrawnText[]> {
  return chart.locator("canvas").evaluate((canvas: Canvas) => canvas.drawn ?? []);
}
