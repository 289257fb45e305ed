import type { LucideIcon } from "lucide-react";
import { useEffect, useRef, useState, type ReactNode } from "react";
import { ApiError } from "../api/error";
import { usePermission } from "../api/permission";
import { refresh } from "../api/query";
import { Button, type ButtonProps } from "./Button";
import { Cli } from "./Cli";
import { Dialog } from "./Dialog";
import { ErrorNotice, Notice } from "./Notice";
import { reportFailure, toast } from "./Toasts";

/** Whether an action can be undone, and either how or why not. */
export interface Undo {
  possible: boolean;
  detail: ReactNode;
}

interface ActionProps<T> {
  label: string;
  /** The button's accessible name, if `label` is ambiguous, as it is in a table row. */
  accessibleLabel?: string;
  /** The dialog's title. */
  title: string;
  /**
   * The facts that the user agrees to, other than the title and the dialog's own fields. If this or the title changes
   * while the dialog is open, the dialog can no longer be submitted.
   */
  subject?: string;
  /** The grants that the action requires, such as `change ledger`. */
  permission: string | string[];
  undo: Undo;
  command: string;
  /** Performs the action. If it throws, the dialog shows the error, or a notification does if the dialog has closed. */
  run: () => Promise<T>;
  /** The text of a notification after success. */
  success?: string;
  onDone?: (result: T) => void;
  onOpenChange?: (isOpen: boolean) => void;
  /** Disables the button that opens the dialog. */
  disabledReason?: string;
  /** Disables the dialog's submit button, for a form that is incomplete. */
  invalidReason?: string;
  submitLabel?: string;
  variant?: ButtonProps["variant"];
  icon?: LucideIcon;
  small?: boolean;
  wide?: boolean;
  /** The dialog's explanation and form fields. They are rendered only while it is open. */
  children?: ReactNode;
}

const UNKNOWN_OUTCOME = "The outcome is unknown. Check whether the action took effect before you repeat it.";
const OUTDATED = "This action changed after you opened the dialog. Cancel, and review it.";

function warningOf(error: unknown): string | undefined {
  return error instanceof ApiError && error.isOutcomeUnknown ? UNKNOWN_OUTCOME : undefined;
}

/** A button for a write. It opens a dialog that says whether the write can be undone, and shows its CLI equivalent. */
export function Action<T>(props: ActionProps<T>): ReactNode {
  const [isOpen, setIsOpen] = useState(false);
  // A write outlives its dialog, and must not be submitted again from a new one.
  const [isPending, setIsPending] = useState(false);
  const permission = usePermission(props.permission);
  const setOpen = (open: boolean): void => {
    setIsOpen(open);
    props.onOpenChange?.(open);
  };
  const busyReason = isPending && !isOpen ? "This action is still in progress." : undefined;
  return (
    <>
      <Button
        variant={props.variant}
        icon={props.icon}
        small={props.small}
        aria-label={props.accessibleLabel}
        disabled={permission.isPending}
        disabledReason={permission.reason ?? busyReason ?? props.disabledReason}
        onClick={() => setOpen(true)}
      >
        {props.label}
      </Button>
      {isOpen && (
        <ActionDialog {...props} isPending={isPending} onPending={setIsPending} onClose={() => setOpen(false)} />
      )}
    </>
  );
}

interface ActionDialogProps<T> extends ActionProps<T> {
  isPending: boolean;
  onPending: (isPending: boolean) => void;
  onClose: () => void;
}

function ActionDialog<T>(props: ActionDialogProps<T>): ReactNode {
  const { title, subject, undo, isPending, onPending, onClose } = props;
  const [failure, setFailure] = useState<{ error: unknown }>();
  const [opened] = useState({ title, subject });
  const isOutdated = !isPending && (title !== opened.title || subject !== opened.subject);
  const isShown = useRef(false);
  useEffect(() => {
    isShown.current = true;
    return () => {
      isShown.current = false;
    };
  }, []);

  // This uses the props at the time of submission. Later ones can already reflect the write.
  const submit = async (): Promise<void> => {
    setFailure(undefined);
    onPending(true);
    try {
      const result = await props.run();
      onClose();
      if (props.success !== undefined) {
        toast(props.success);
      }
      props.onDone?.(result);
    } catch (error) {
      if (isShown.current) {
        setFailure({ error });
      } else {
        reportFailure(`${title}. ${warningOf(error) ?? "The action failed."}`, error);
      }
    } finally {
      onPending(false);
      refresh();
    }
  };

  const obstacle = isOutdated ? OUTDATED : (props.disabledReason ?? props.invalidReason);
  return (
    <Dialog title={opened.title} wide={props.wide} onClose={onClose}>
      <form
        onSubmit={(event) => {
          event.preventDefault();
          // React passes a portal's events to its ancestors, which can include another form.
          event.stopPropagation();
          void submit();
        }}
      >
        <div className="dialog-body stack">
          <Notice
            tone={undo.possible ? "info" : "warning"}
            title={undo.possible ? "This can be undone." : "This cannot be undone."}
          >
            {undo.detail}
          </Notice>
          {props.children}
          <Cli command={props.command} />
        </div>
        <div className="dialog-footer stack">
          {failure && <ErrorNotice error={failure.error} title={warningOf(failure.error)} />}
          {isOutdated && <Notice tone="warning" title={OUTDATED} alert />}
          <div className="row row-end">
            <Button onClick={onClose}>{isPending ? "Close" : "Cancel"}</Button>
            <Button
              type="submit"
              variant={props.variant === "danger" ? "danger" : "primary"}
              disabled={isPending}
              disabledReason={isPending ? undefined : obstacle}
            >
              {isPending ? "Working…" : (props.submitLabel ?? props.label)}
            </Button>
          </div>
        </div>
      </form>
    </Dialog>
  );
}
