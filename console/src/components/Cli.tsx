import { Check, Copy, SquareTerminal } from "lucide-react";
import { useState, type ReactNode } from "react";
import { Button } from "./Button";

/** Copies `text` to the clipboard. Browsers offer the clipboard only over HTTPS and on loopback addresses. */
export function CopyButton({ text, label }: { text: string; label: string }): ReactNode {
  const [copied, setCopied] = useState<string>();
  if (!window.isSecureContext) {
    return null;
  }
  const copy = (): void => {
    navigator.clipboard.writeText(text).then(
      () => setCopied(text),
      () => setCopied(undefined),
    );
  };
  return (
    <Button
      variant="quiet"
      small
      icon={copied === text ? Check : Copy}
      aria-label={copied === text ? "Copied" : label}
      onClick={copy}
      onBlur={() => setCopied(undefined)}
    />
  );
}

/** Shows the CLI equivalent of a view or an action. Build `command` with `cli`, which quotes user data. */
export function Cli({ command }: { command: string }): ReactNode {
  return (
    <div className="cli" role="group" aria-label="CLI equivalent">
      <SquareTerminal size={15} aria-hidden />
      <code tabIndex={command.length > 300 ? 0 : undefined}>{command}</code>
      <CopyButton text={command} label="Copy command" />
    </div>
  );
}
