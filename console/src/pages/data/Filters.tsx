import { Search } from "lucide-react";
import { useState, type ReactNode } from "react";
import { useSearchParams } from "react-router";
import { Button, Field } from "../../components";
import type { Scan } from "./rows";
import { isFiltered, withParameters } from "./scan";
import type { Source } from "./source";

type Bounds = Record<"equals" | "prefix" | "start" | "end" | "filter", string>;

const NO_BOUNDS: Bounds = { equals: "", prefix: "", start: "", end: "", filter: "" };

export function Filters({ source, scan }: { source: Source; scan: Scan }): ReactNode {
  const [search, setSearch] = useSearchParams();
  const { equals = "", prefix = "", start = "", end = "", filter = "" } = scan;
  const applied = { equals, prefix, start, end, filter };
  // Typed text belongs to the filter that it was typed over, so navigation replaces it.
  const appliedId = JSON.stringify([scan.index, applied]);
  const [typed, setTyped] = useState<{ over: string; bounds: Bounds }>();
  const bounds = typed?.over === appliedId ? typed.bounds : applied;
  const apply = (changes: Record<string, string | boolean>): void => {
    setTyped(undefined);
    setSearch(withParameters(search, { ...bounds, ...changes, cursor: undefined }));
  };

  const index = source.indexes.find(({ name }) => name === scan.index);
  const isSingleKey = scan.index === undefined && bounds.equals !== "";
  const input = (name: keyof Bounds, label: string, placeholder?: string): ReactNode => (
    <Field label={label}>
      <input
        className="mono"
        spellCheck={false}
        value={bounds[name]}
        placeholder={placeholder}
        disabled={isSingleKey && name !== "equals"}
        onChange={({ target }) => setTyped({ over: appliedId, bounds: { ...bounds, [name]: target.value } })}
      />
    </Field>
  );
  return (
    <form
      role="search"
      className="data-filters"
      onSubmit={(event) => {
        event.preventDefault();
        apply({});
      }}
    >
      <Field label="Order by">
        <select value={scan.index ?? ""} onChange={({ target }) => apply({ ...NO_BOUNDS, index: target.value })}>
          <option value="">Key</option>
          {source.indexes.map(({ name }) => (
            <option key={name} value={name}>
              Index {name}
            </option>
          ))}
          {scan.index !== undefined && !index && <option>{scan.index}</option>}
        </select>
      </Field>
      <Field label="Direction">
        <select
          value={scan.reverse ? "descending" : "ascending"}
          onChange={({ target }) => apply({ reverse: target.value === "descending" })}
        >
          <option value="ascending">Ascending</option>
          <option value="descending">Descending</option>
        </select>
      </Field>
      {input("equals", "Equals")}
      {input("prefix", "Prefix")}
      {input("start", "Start (inclusive)")}
      {input("end", "End (exclusive)")}
      <div className="data-field-filter">
        {input("filter", "Field filter", '{"year":{"$gte":1960}}')}
        <Button type="submit" icon={Search}>
          Search
        </Button>
        <Button variant="quiet" disabled={!isFiltered(scan) && !typed} onClick={() => apply(NO_BOUNDS)}>
          Clear
        </Button>
      </div>
      {index && (
        <p className="field-note">
          This index orders by <code>{index.fields.join(", ")}</code>. <code>12</code> is a number, and{" "}
          <code>"12"</code> is a string.
          {index.fields.length > 1 && (
            <>
              {" "}
              Equals matches the first field, or several as <code>["a", 1]</code>. The other filters apply to the next
              field.
            </>
          )}
        </p>
      )}
    </form>
  );
}
