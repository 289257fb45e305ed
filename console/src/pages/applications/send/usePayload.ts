import { useState } from "react";
import { isJsonObject, prettyJson } from "../../../api/json";
import { sortKeys } from "../manifest";
import { build, buildJson, draftOf, exampleOf, newDraft, type Draft } from "./draft";
import { shapeOf, type Shape } from "./shape";

export type Input = { mode: "form"; draft: Draft } | { mode: "json"; text: string };

export interface Payload {
  /** The form's shape, unless the schema is missing or too complex for a form. */
  shape?: Shape;
  input: Input;
  setInput: (input: Input) => void;
  /** The JSON to send. */
  text: string;
  error?: string;
  /** The same payload in each mode. It has no form if the form would lose a part of it. */
  asForm?: Input;
  asJson: Input;
  /** The schema's examples, if it has any. */
  example?: Input;
  /** Returns the input with an additional field, if the input is a JSON object that lacks it. */
  withField: (name: string) => Input | undefined;
}

function formOf(shape: Shape, value: unknown): Input | undefined {
  const draft = draftOf(shape, value);
  const [before, after] = [value, build(shape, draft, true).value].map((json) => JSON.stringify(sortKeys(json)));
  return before === after ? { mode: "form", draft } : undefined;
}

function exampleFor(shape: Shape): Input | undefined {
  const draft = newDraft(shape, true);
  const [blank, filled] = [newDraft(shape), draft].map((one) => prettyJson(build(shape, one, true).value));
  if (shape.kind === "json") {
    return exampleOf(shape) === undefined ? undefined : { mode: "json", text: filled ?? "" };
  }
  return blank === filled ? undefined : { mode: "form", draft };
}

/** Holds the payload of each request, by `key`, so that it survives a visit to another request's form. */
export function usePayload(key: string, schema: unknown, isOptional: boolean): Payload {
  const [inputs, setInputs] = useState(new Map<string, Input>());
  const root = shapeOf(schema, schema);
  const shape = root.kind === "json" ? undefined : root;
  const blank: Input = shape
    ? { mode: "form", draft: newDraft(shape) }
    : { mode: "json", text: isOptional ? "" : "{}" };
  // A draft fits only the schema that it was written for, and an upgrade can replace the schema.
  const identity = `${key} ${JSON.stringify(schema)}`;
  const input = inputs.get(identity) ?? blank;
  const common = {
    shape,
    input,
    setInput: (next: Input) => setInputs(new Map(inputs).set(identity, next)),
    example: exampleFor(root),
  };
  if (input.mode === "form") {
    const { value, error } = build(root, input.draft, true);
    const asJson: Input = { mode: "json", text: prettyJson(value) };
    return { ...common, text: JSON.stringify(value) ?? "", error, asForm: input, asJson, withField: () => undefined };
  }
  const isBlank = input.text.trim() === "";
  const { value, error } = isBlank && isOptional ? { value: {}, error: undefined } : buildJson(input.text);
  return {
    ...common,
    text: isBlank ? "" : error === undefined ? JSON.stringify(value) : input.text,
    error,
    asForm: shape && (isBlank ? blank : error === undefined ? formOf(shape, value) : undefined),
    asJson: input,
    withField: (name) =>
      isJsonObject(value) && !Object.hasOwn(value, name)
        ? { mode: "json", text: prettyJson({ ...value, [name]: "" }) }
        : undefined,
  };
}
