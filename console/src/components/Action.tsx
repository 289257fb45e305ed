import { useMutation } from "@tanstack/react-query";
import type { LucideIcon } from "lucide-react";
import { useState, type ReactNode } from "react";
import { ApiError } from "../api/error";
import { usePermission } from "../api/permission";
import { refresh } from "../api/query";
import { Button, type ButtonProps } from "./Button";
import { Cli } from "./Cli";
import { Dialog } from "./Dialog";
import { ErrorNotice, Notice } from "./Notice";
import { toast } from "./Toasts";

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
  title: ReactNode;
  /** The grants that the action requires, such as `change ledger`. */
  permission: string | string[];
  undo: Undo;
  command: string;
  /** Performs the action. If it throws, the dialog stays open and shows the error. */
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

/** A button for a write. It opens a dialog that says whether the write can be undone, and shows its CLI equivalent. */
export function Action<T>(props: ActionProps<T>): ReactNode {
  const [isOpen, setIsOpen] = useState(false);
  const permission = usePermission(props.permission);
  const setOpen = (open: boolean): void => {
    setIsOpen(open);
    props.onOpenChange?.(open);
  };
  return (
    <>
      <Button
        variant={props.variant}
        icon={props.icon}
        small={props.small}
        aria-label={props.accessibleLabel}
        disabled={permission.isPending}
        disabledReason={permission.reason ?? props.disabledReason}
        onClick={() => setOpen(true)}
      >
        {props.label}
      </Button>
      {isOpen && <ActionDialog {...props} onClose={() => setOpen(false)} />}
    </>
  );
}

function ActionDialog<T>(props: ActionProps<T> & { onClose: () => void }): ReactNode {
  const { undo, onClose } = props;
  const mutation = useMutation({
    mutationFn: props.run,
    onSuccess: (result) => {
      onClose();
      if (props.success !== undefined) {
        toast(props.success);
      }
      props.onDone?.(result);
    },
    onSettled: refresh,
  });
  const { error, isPending } = mutation;
  return (
    <Dialog title={props.title} wide={props.wide} onClose={onClose}>
      <form
        onSubmit={(event) => {
          event.preventDefault();
          // React passes a portal's events to its ancestors, which can include another form.
          event.stopPropagation();
          mutation.mutate();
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
          {error && (
            <ErrorNotice
              error={error}
              title={
                error instanceof ApiError && error.isOutcomeUnknown
                  ? "The outcome is unknown. Check whether the action took effect before you repeat it."
                  : undefined
              }
            />
          )}
          <div className="row row-end">
            <Button onClick={onClose}>{isPending ? "Close" : "Cancel"}</Button>
            <Button
              type="submit"
              variant={props.variant === "danger" ? "danger" : "primary"}
              disabled={isPending}
              disabledReason={isPending ? undefined : (props.disabledReason ?? props.invalidReason)}
            >
              {isPending ? "Working…" : (props.submitLabel ?? props.label)}
            </Button>
          </div>
        </div>
      </form>
    </Dialog>
  );
}
