import { X } from "lucide-react";
import { createContext, use, useId, useLayoutEffect, useRef, type ReactNode } from "react";
import { createPortal } from "react-dom";
import { Button } from "./Button";

/** Whether the console is hidden behind the sign-in page, which an open modal dialog would make inert. */
export const IsSuspended = createContext(false);

interface DialogProps {
  title: ReactNode;
  wide?: boolean;
  onClose: () => void;
  children: ReactNode;
}

/** A modal dialog that is open while it is rendered. The browser traps the focus, and restores it afterwards. */
export function Dialog({ title, wide, onClose, children }: DialogProps): ReactNode {
  const element = useRef<HTMLDialogElement>(null);
  const titleId = useId();
  const isSuspended = use(IsSuspended);
  useLayoutEffect(() => {
    if (isSuspended) {
      return;
    }
    const dialog = element.current;
    dialog?.showModal();
    dialog?.querySelector<HTMLElement>("input, textarea, select")?.focus();
    return () => dialog?.close();
  }, [isSuspended]);
  return createPortal(
    <dialog
      ref={element}
      className={wide ? "dialog dialog-wide" : "dialog"}
      aria-labelledby={titleId}
      onClose={(event) => event.target === element.current && !element.current.open && !isSuspended && onClose()}
    >
      <div className="dialog-header">
        <h2 id={titleId}>{title}</h2>
        <Button variant="quiet" small icon={X} aria-label="Close" onClick={onClose} />
      </div>
      {children}
    </dialog>,
    document.body,
  );
}
