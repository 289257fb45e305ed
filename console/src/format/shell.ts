/** Command lines that are safe to paste into bash or zsh. */

import { currentToken } from "../api/token";

type Word = string | number | false | null | undefined;

// A terminal interprets control characters when they are pasted, and bidirectional controls disguise a command.
const CONTROL = /[\p{Cc}\p{Bidi_Control}\p{Zl}\p{Zp}]/u;

function escapeBytes(character: string): string {
  const bytes = Array.from(new TextEncoder().encode(character));
  return bytes.map((byte) => `\\${byte.toString(8).padStart(3, "0")}`).join("");
}

export function shellQuote(word: string): string {
  if (/^[\w@%+:,./-][\w@%+=:,./-]*$/.test(word)) {
    return word;
  }
  if (CONTROL.test(word)) {
    return `$'${word.replace(new RegExp(`${CONTROL.source}|['\\\\!]`, "gu"), escapeBytes)}'`;
  }
  return `'${word.replaceAll("'", "'\\''")}'`;
}

/** Quotes and joins the words of a command. It skips `false`, `null` and `undefined`, so that flags can be conditional. */
export function shellCommand(...words: (Word | Word[])[]): string {
  const present = words.flat().filter((word) => word !== false && word != null);
  if (present.some((word) => String(word).includes("\0"))) {
    return "# A command line cannot contain the NUL character. Use the HTTP API.";
  }
  return present.map((word) => shellQuote(String(word))).join(" ");
}

/** Returns a `seachange` command line. */
export function cli(...words: (Word | Word[])[]): string {
  return shellCommand("seachange", ...words);
}

/** Returns a curl command for a request that the CLI cannot send. It names the token's variable, never the token. */
export function curl(method: string, relativeUrl: string, body?: string): string {
  const url = new URL(relativeUrl, location.href).href;
  const command = shellCommand("curl", "-X", method, url, body !== undefined && ["-d", body]);
  return currentToken() === undefined ? command : `${command} -H "Authorization: Bearer $SEACHANGE_TOKEN"`;
}
