import type { LucideIcon } from "lucide-react";
import { useId, type ComponentProps, type ReactNode } from "react";

export interface ButtonProps extends ComponentProps<"button"> {
  variant?: "default" | "primary" | "danger" | "quiet";
  small?: boolean;
  icon?: LucideIcon;
  /** Disables the button, and shows this text when the user points at it or focuses it. */
  disabledReason?: string;
}

/** A button. A disabled one stays focusable, so that keyboard users can read the reason. */
export function Button(props: ButtonProps): ReactNode {
  const { variant = "default", small, icon: Icon, disabledReason, disabled, onClick, children, ...rest } = props;
  const reasonId = useId();
  const isDisabled = Boolean(disabled) || disabledReason !== undefined;
  return (
    <span className="button-frame">
      <button
        type="button"
        {...rest}
        className={`button button-${variant}${small ? " button-small" : ""}`}
        aria-disabled={isDisabled}
        aria-describedby={disabledReason === undefined ? undefined : reasonId}
        onClick={isDisabled ? (event) => event.preventDefault() : onClick}
      >
        {Icon && <Icon size={small ? 14 : 15} aria-hidden />}
        {children}
      </button>
      {disabledReason !== undefined && (
        <span role="tooltip" id={reasonId} className="tooltip">
          {disabledReason}
        </span>
      )}
    </span>
  );
}
