import { useMemo, type ReactNode } from "react";
import { prettyJson } from "../api/json";

/** The longest text that is highlighted. Each token is an element, so longer text would slow the page down. */
const HIGHLIGHTED_MAX = 50_000;
const INLINE_MAX = 300;
const TOKEN = /("(?:[^"\\]|\\.)*":?|-?\d[\d.eE+-]*|true|false|null)/;

function tokenClass(token: string): string {
  if (token.startsWith('"')) {
    return token.endsWith(":") ? "json-key" : "json-string";
  }
  return "json-literal";
}

export function highlightJson(text: string): ReactNode {
  if (text.length > HIGHLIGHTED_MAX) {
    return text;
  }
  return text.split(TOKEN).map((part, position) =>
    position % 2 === 0 ? (
      part
    ) : (
      <span key={position} className={tokenClass(part)}>
        {part}
      </span>
    ),
  );
}

/** Shows a JSON value with exact numbers. `inline` shows the start of it on one line, for a table cell. */
export function Json({ value, inline }: { value: unknown; inline?: boolean }): ReactNode {
  const text = inline ? (JSON.stringify(value) ?? "") : prettyJson(value);
  const content = useMemo(
    () => highlightJson(inline && text.length > INLINE_MAX ? `${text.slice(0, INLINE_MAX)}…` : text),
    [text, inline],
  );
  return inline ? (
    <code className="json-inline">{content}</code>
  ) : (
    <pre className="code-block" tabIndex={0}>
      {content}
    </pre>
  );
}
