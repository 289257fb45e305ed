import { existsSync } from "node:fs";
import { delimiter, join } from "node:path";
import type { LaunchOptions } from "@playwright/test";

/** Returns the options for the system's Chromium: the one in `CHROMIUM`, or else the one on the `PATH`. */
export function launchOptions(): LaunchOptions {
  const directories = (process.env.PATH ?? "").split(delimiter);
  // The headless shell has no browser interface to start for each test, so it is faster.
  const names = ["chromium-headless-shell", "chromium", "chromium-browser"];
  const candidates = names.flatMap((name) => directories.map((path) => join(path, name)));
  const executablePath = process.env.CHROMIUM ?? candidates.find(existsSync);
  if (executablePath === undefined) {
    throw new Error("Chromium was not found. Install it, or set CHROMIUM to its path.");
  }
  return {
    executablePath,
    // The resolver rule also applies to IP addresses, so the browser can connect only to the loopback address.
    args: [
      "--disable-gpu",
      "--disable-quic",
      "--no-proxy-server",
      "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
    ],
  };
}
