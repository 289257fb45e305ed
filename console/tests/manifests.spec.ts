import { expect, test } from "@playwright/test";
import { lineOf } from "../src/pages/applications/upgrade/toml";

const LINES = [
  'about = """',
  "[[tables]]",
  '"""',
  "[[tables]]",
  "name = 'a'",
  "",
  "[[tables]]",
  "# b",
  "converts = [",
  "  1,",
  "]",
];

test("a declaration is located by its path", () => {
  const paths = ["about", "tables/0/name", "tables/1", "tables/1/shape", "tables/1/converts/0", "moves"];
  for (const ending of ["\n", "\r\n"]) {
    const lines = paths.map((path) => lineOf(LINES.join(ending), path.split("/")));
    expect(lines).toEqual([1, 5, 7, 7, 9, undefined]);
  }
});
