/** The state of a form, and its conversion to and from a payload. */

import { isJsonObject, isRawNumber, parseExact } from "../../../api/json";
import type { Shape } from "./shape";

/** The limits of the nested objects that a new form opens. The user adds the others, so recursion always ends. */
const OPENED_FIELDS_MAX = 200;
const OPENED_DEPTH_MAX = 4;

/** The text of an input, the items of an array or the members of an object. `undefined` is an absent value. */
export type Draft = string | Draft[] | Map<string, Draft> | undefined;

/** A value, which is `undefined` if it is omitted, and the first problem in it. */
export interface Built {
  value?: unknown;
  error?: string;
}

export function exampleOf({ schema }: Shape): unknown {
  return Array.isArray(schema.examples) ? schema.examples[0] : undefined;
}

/** Converts a value to a draft. It drops the parts that do not fit the shape. */
export function draftOf(shape: Shape, value: unknown): Draft {
  if (value === undefined || (value === null && shape.kind !== "json" && shape.kind !== "choice")) {
    return undefined;
  }
  if (shape.kind === "object") {
    const members = new Map(Object.entries(isJsonObject(value) ? value : {}));
    return new Map(shape.properties.map((field) => [field.name, draftOf(field.shape(), members.get(field.name))]));
  }
  if (shape.kind === "array") {
    return Array.isArray(value) ? value.map((item) => draftOf(shape.item(), item)) : undefined;
  }
  if (shape.kind === "choice" && !shape.values.some((choice) => JSON.stringify(choice) === JSON.stringify(value))) {
    return undefined;
  }
  return shape.kind === "string" && typeof value === "string" ? value : JSON.stringify(value);
}

/** Returns the draft of a new value, with the defaults of its required fields, or with the schema's examples. */
export function newDraft(root: Shape, usesExamples = false): Draft {
  let fieldsLeft = OPENED_FIELDS_MAX;
  const create = (shape: Shape, depth: number): Draft => {
    const given = (usesExamples ? exampleOf(shape) : undefined) ?? shape.schema.default;
    if (given != null) {
      return draftOf(shape, given);
    }
    if (shape.kind === "choice" && shape.values.length === 1) {
      return draftOf(shape, shape.values[0]);
    }
    if (shape.kind !== "object") {
      return shape.kind === "array" ? [] : undefined;
    }
    if (depth > 0 && (shape.isNullable || depth > OPENED_DEPTH_MAX || fieldsLeft <= 0)) {
      return undefined;
    }
    fieldsLeft -= shape.properties.length;
    const filled = shape.properties.filter(
      (field) => field.isRequired || (usesExamples && exampleOf(field.shape()) !== undefined),
    );
    return new Map(filled.map((field) => [field.name, create(field.shape(), depth + 1)]));
  };
  return create(root, 0);
}

/** Returns a number that compares exactly with others, or `undefined` if `value` is not a number. */
function comparable(value: unknown): number | bigint | undefined {
  if (!isRawNumber(value)) {
    return typeof value === "number" ? value : undefined;
  }
  return /^-?\d+$/.test(value.rawJSON) ? BigInt(value.rawJSON) : Number(value.rawJSON);
}

function buildNumber({ kind, schema }: Shape, text: string): Built {
  const syntax = kind === "integer" ? /^-?(0|[1-9]\d*)$/ : /^-?(0|[1-9]\d*)(\.\d+)?([eE][+-]?\d+)?$/;
  if (!syntax.test(text)) {
    return { error: kind === "integer" ? "Enter a whole number." : "Enter a number." };
  }
  const value = parseExact(text);
  const number = comparable(value) ?? NaN;
  const limit = (keyword: string): number | bigint => comparable(schema[keyword]) ?? NaN;
  const violations: [boolean, string, string][] = [
    [number < limit("minimum"), "at least", "minimum"],
    [number > limit("maximum"), "at most", "maximum"],
    [number <= limit("exclusiveMinimum"), "greater than", "exclusiveMinimum"],
    [number >= limit("exclusiveMaximum"), "less than", "exclusiveMaximum"],
  ];
  const violated = violations.find(([isViolated]) => isViolated);
  return { value, error: violated && `The value must be ${violated[1]} ${limit(violated[2])}.` };
}

export function buildJson(text: string): Built {
  try {
    return { value: parseExact(text) };
  } catch (error) {
    return { error: `This is not valid JSON. ${error instanceof Error ? error.message : ""}` };
  }
}

/** Returns the first error among named parts, prefixed with the part's name. */
function firstError(parts: [name: string, built: Built][]): string | undefined {
  const failed = parts.find(([, { error }]) => error !== undefined);
  return failed && `${failed[0]}: ${failed[1].error}`;
}

/** Converts a draft to a value. A blank optional field is omitted, and a blank nullable one is null. */
export function build(shape: Shape, draft: Draft, isRequired: boolean): Built {
  if (draft instanceof Map && shape.kind === "object") {
    const members = shape.properties.map(({ name, shape, isRequired }): [string, Built] => [
      name,
      build(shape(), draft.get(name), isRequired),
    ]);
    const present = members.filter(([, { value }]) => value !== undefined);
    return { value: Object.fromEntries(present.map(([name, { value }]) => [name, value])), error: firstError(members) };
  }
  if (Array.isArray(draft) && shape.kind === "array") {
    const items = draft.map((item, position): [string, Built] => [
      `item ${position + 1}`,
      build(shape.item(), item, true),
    ]);
    return { value: items.map(([, { value }]) => value ?? null), error: firstError(items) };
  }
  const typed = typeof draft === "string" ? draft : "";
  const text = shape.kind === "string" ? typed : typed.trim();
  if (text === "" && !isRequired) {
    return {};
  }
  if (text === "" && shape.isNullable) {
    return { value: null };
  }
  if (shape.kind === "string") {
    const length = Array.from(text).length;
    const [shortest = 0, longest = Infinity] = [comparable(shape.schema.minLength), comparable(shape.schema.maxLength)];
    const error = length < shortest ? `The minimum length is ${shortest}.` : `The maximum length is ${longest}.`;
    return { value: text, error: length < shortest || length > longest ? error : undefined };
  }
  if (text === "") {
    return { error: "A value is required." };
  }
  return shape.kind === "integer" || shape.kind === "number" ? buildNumber(shape, text) : buildJson(text);
}
