/** A minimal application that logs. No example application does. */

import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";

const MANIFEST = `application = "echo"
version = 1
about = "Logs each payload"
module = "echo.wasm"
commands = [{ name = "say" }, { name = "crash" }]
`;

const [I32, I64, CONST, GET, END] = [0x7f, 0x7e, 0x41, 0x20, 0x0b];
const [ADD, SUB, STORE] = [0x6a, 0x6b, [0x36, 2, 0]];

// Every length is below 128, so it takes one byte.
const sized = (...bytes: (number | number[])[]): number[] => [bytes.flat().length, ...bytes.flat()];
const section = (id: number, ...items: number[][]): number[] => [id, ...sized(items.length, ...items)];
const exported = (name: string, kind: number, index: number): number[] => [...sized(...Buffer.from(name)), kind, index];

function assemble(): Uint8Array {
  const nameLength = [GET, 0, 0x2f, 1, 0];
  const payloadOffset = [...nameLength, CONST, 4, ADD];
  const logPayload = [
    [CONST, 16, GET, 0, ...payloadOffset, ADD, ...STORE],
    [CONST, 20, GET, 1, ...payloadOffset, SUB, ...STORE],
  ];
  const trapUnlessSay = [...nameLength, CONST, "say".length, SUB, 0x04, 0x40, 0x00, END];
  const emptyReply = [0x42, 1];
  const functions = ["abi_version", "buffer", "apply", "query", "migrate"].map((name, at) =>
    exported(name, 0, Math.min(at, 2)),
  );
  return Uint8Array.from(
    [
      [0, ...Buffer.from("asm"), 1, 0, 0, 0],
      section(1, [0x60, 0, 1, I32], [0x60, 1, I32, 1, I32], [0x60, 2, I32, I32, 1, I64]), // types
      section(3, [0], [1], [2]), // functions
      section(5, [0, 32]), // memory
      section(6, [I32, 0, CONST, 16, END]), // the address of the messages
      section(7, ...functions, exported("memory", 2, 0), exported("app_1_messages", 3, 0)),
      section(
        10,
        sized(0, CONST, 1, END),
        sized(0, CONST, 32, END),
        sized(0, ...logPayload, trapUnlessSay, emptyReply, END),
      ),
    ].flat(),
  );
}

/** Writes the package `echo`, and returns its directory. `say` logs its payload, and `crash` does so and traps. */
export function writeEcho(directory: string): string {
  mkdirSync(directory, { recursive: true });
  writeFileSync(join(directory, "manifest.toml"), MANIFEST);
  writeFileSync(join(directory, "echo.wasm"), assemble());
  return directory;
}
