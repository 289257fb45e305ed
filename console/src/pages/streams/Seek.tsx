import { useState, type ReactNode } from "react";

import { Button, Field } from "../../components";
import type { Position } from "./queries";
import { parseWhole } from "./source";

/** A form that jumps to an offset, or to a time in the browser's time zone. */
export function Seek({ onSeek }: { onSeek: (position: Position) => void }): ReactNode {
  const [byTime, setByTime] = useState(false);
  const [text, setText] = useState("");
  const target = byTime ? Math.max(0, new Date(text).getTime()) : parseWhole(text.replace(/[,\s]/g, ""));
  const isValid = target !== undefined && !Number.isNaN(target);
  const expected = byTime ? "a date and time" : "an offset: a whole number with at most 15 digits";
  return (
    <form
      className="row row-fields"
      onSubmit={(event) => {
        event.preventDefault();
        if (isValid) {
          onSeek(byTime ? { since: target } : { from: target });
        }
      }}
    >
      <Field label="Seek by">
        <select
          value={byTime ? "time" : "offset"}
          onChange={(event) => {
            setByTime(event.target.value === "time");
            setText("");
          }}
        >
          <option value="offset">Offset</option>
          <option value="time">Time</option>
        </select>
      </Field>
      <Field label={byTime ? "Local time" : "Offset"}>
        <input
          {...(byTime ? { type: "datetime-local", step: 1 } : { inputMode: "numeric", size: 14 })}
          value={text}
          onChange={(event) => setText(event.target.value)}
        />
      </Field>
      <Button type="submit" disabledReason={isValid ? undefined : `Enter ${expected}.`}>
        Seek
      </Button>
    </form>
  );
}
