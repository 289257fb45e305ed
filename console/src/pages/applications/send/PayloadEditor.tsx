import { Plus } from "lucide-react";
import type { ReactNode } from "react";
import { Button, Field, Json } from "../../../components";
import { Members } from "./SchemaField";
import type { Payload } from "./usePayload";

interface PayloadEditorProps {
  payload: Payload;
  schema: unknown;
  /** The explanation below the JSON editor. */
  hint: string;
  /** The field that the application's last refusal reported as missing. */
  missingField?: string;
}

/** Edits a payload in a form or as JSON. */
export function PayloadEditor({ payload, schema, hint, missingField }: PayloadEditorProps): ReactNode {
  const { shape, input, setInput, asForm, asJson, example } = payload;
  const completed = missingField === undefined ? undefined : payload.withField(missingField);
  const about = [shape?.schema.title, shape?.schema.description].filter((text) => typeof text === "string");
  return (
    <>
      {about.length > 0 && <p className="muted">{about.join(". ")}</p>}
      {(shape ?? example) && (
        <div className="row row-spread">
          {shape && (
            <div className="row app-modes" role="group" aria-label="Editor">
              <Button
                small
                aria-pressed={input.mode === "form"}
                disabledReason={asForm ? undefined : "The form cannot represent this JSON. Clear it to start over."}
                onClick={() => asForm && setInput(asForm)}
              >
                Form
              </Button>
              <Button small aria-pressed={input.mode === "json"} onClick={() => setInput(asJson)}>
                JSON
              </Button>
            </div>
          )}
          {example && (
            <Button small variant="quiet" onClick={() => setInput(example)}>
              Fill in the example
            </Button>
          )}
        </div>
      )}
      {input.mode === "form" && shape && (
        <Members
          name="payload"
          shape={shape}
          draft={input.draft}
          onChange={(draft) => setInput({ mode: "form", draft })}
        />
      )}
      {input.mode === "json" && (
        <>
          <Field label="Payload" hint={hint} error={payload.error}>
            <textarea
              rows={9}
              value={input.text}
              spellCheck={false}
              onChange={(event) => setInput({ mode: "json", text: event.target.value })}
            />
          </Field>
          {completed && (
            <div className="row">
              <Button small icon={Plus} onClick={() => setInput(completed)}>
                Add the missing field “{missingField}”
              </Button>
            </div>
          )}
          {schema !== undefined && (
            <details>
              <summary className="muted">Schema</summary>
              <Json value={schema} />
            </details>
          )}
        </>
      )}
    </>
  );
}
