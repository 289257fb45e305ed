import { Plus, X } from "lucide-react";
import type { ReactNode } from "react";
import { Button, Field } from "../../../components";
import { build, exampleOf, newDraft, type Draft } from "./draft";
import type { Shape } from "./shape";

const TYPE_NAMES = { string: "string", integer: "integer", number: "number", json: "JSON" };

interface SchemaFieldProps {
  name: string;
  shape: Shape;
  draft: Draft;
  isRequired: boolean;
  onChange: (draft: Draft) => void;
}

function show(value: unknown): string {
  return typeof value === "string" && value !== "" ? value : JSON.stringify(value);
}

function descriptionOf({ schema }: Shape): string | undefined {
  return [schema.description, schema.title].find((text) => typeof text === "string");
}

function Label({ name, shape: { kind }, isRequired }: SchemaFieldProps): ReactNode {
  const notes = [kind in TYPE_NAMES && TYPE_NAMES[kind as keyof typeof TYPE_NAMES], !isRequired && "optional"];
  const note = notes.filter(Boolean).join(", ");
  return (
    <>
      {name} {note && <span className="field-note">({note})</span>}
    </>
  );
}

function Scalar(props: SchemaFieldProps): ReactNode {
  const { shape, draft, isRequired, onChange } = props;
  const value = typeof draft === "string" ? draft : "";
  const [preset, example] = [shape.schema.default, exampleOf(shape)];
  const blank = isRequired && shape.isNullable ? "null" : undefined;
  const placeholder =
    blank ??
    (preset !== undefined && !isRequired ? `Default: ${show(preset)}` : undefined) ??
    (example === undefined ? undefined : `Example: ${show(example)}`);
  const control = { value, onChange: (event: { target: { value: string } }) => onChange(event.target.value) };
  return (
    <Field
      label={<Label {...props} />}
      hint={descriptionOf(shape)}
      error={value === "" ? undefined : build(shape, draft, isRequired).error}
    >
      {shape.kind === "choice" ? (
        <select {...control}>
          <option value="">{blank ?? (isRequired ? "Choose…" : "Not set")}</option>
          {shape.values.map((choice, position) => (
            <option key={position} value={JSON.stringify(choice)}>
              {show(choice)}
            </option>
          ))}
        </select>
      ) : shape.kind === "json" || value.includes("\n") ? (
        <textarea {...control} rows={3} placeholder={placeholder} spellCheck={false} />
      ) : (
        // An input of type `number` would round large integers.
        <input {...control} placeholder={placeholder} spellCheck={false} autoComplete="off" />
      )}
    </Field>
  );
}

/** Shows the fields of an object, or the items of an array. */
export function Members({ name, shape, draft, onChange }: Omit<SchemaFieldProps, "isRequired">): ReactNode {
  if (shape.kind === "object" && draft instanceof Map) {
    return shape.properties.map((field) => (
      <SchemaField
        key={field.name}
        name={field.name}
        shape={field.shape()}
        isRequired={field.isRequired}
        draft={draft.get(field.name)}
        onChange={(member) => onChange(new Map(draft).set(field.name, member))}
      />
    ));
  }
  if (shape.kind !== "array" || !Array.isArray(draft)) {
    return <SchemaField {...{ name, shape, draft, onChange }} isRequired />;
  }
  const item = shape.item();
  return (
    <>
      {draft.map((member, position) => (
        <div key={position} className="app-item">
          <SchemaField
            name={`${name} ${position + 1}`}
            shape={item}
            isRequired
            draft={member}
            onChange={(changed) => onChange(draft.with(position, changed))}
          />
          <Button
            variant="quiet"
            icon={X}
            aria-label={`Remove ${name} ${position + 1}`}
            onClick={() => onChange(draft.toSpliced(position, 1))}
          />
        </div>
      ))}
      <div className="row">
        <Button
          small
          icon={Plus}
          aria-label={`Add item to ${name}`}
          onClick={() => onChange([...draft, newDraft(item)])}
        >
          Add item
        </Button>
      </div>
    </>
  );
}

function SchemaField(props: SchemaFieldProps): ReactNode {
  const { name, shape, draft, isRequired, onChange } = props;
  if (shape.kind !== "object" && shape.kind !== "array") {
    return <Scalar {...props} />;
  }
  const isPresent = shape.kind === "object" ? draft instanceof Map : Array.isArray(draft);
  const description = descriptionOf(shape);
  const empty = (): Draft => (shape.kind === "object" ? new Map() : []);
  return (
    <fieldset className="app-group stack">
      <legend>
        <Label {...props} />
      </legend>
      {description && <p className="field-note">{description}</p>}
      {isPresent && <Members {...props} />}
      {(!isPresent || !isRequired || shape.isNullable) && (
        <div className="row">
          <Button
            small
            icon={isPresent ? X : Plus}
            onClick={() => onChange(isPresent ? undefined : (newDraft(shape) ?? empty()))}
          >
            {isPresent ? "Unset" : "Set"} {name}
          </Button>
        </div>
      )}
    </fieldset>
  );
}
