import { Plus, X } from "lucide-react";
import { useState, type ReactNode } from "react";
import { useNavigate } from "react-router";
import { api } from "../../api/client";
import type { Schemas } from "../../api/types";
import { Action, Button, Checkbox, Field } from "../../components";
import { cli } from "../../format/shell";
import { compact, syntaxError } from "./jsonText";
import { tablePath } from "./keys";
import { DOCUMENTS, readCollections } from "./source";

const ROUTE = "/v1/collections/{collection}";
const NAME = /^[a-z][a-z0-9_-]*$/;
const NAME_RULE = "Start with a letter, and use only a-z, 0-9, - and _.";
const UNITS_MS = { minutes: 60_000, hours: 3_600_000, days: 86_400_000 };

interface IndexForm {
  name: string;
  fields: string;
  unique: boolean;
}

const EMPTY_FORM = {
  name: "",
  indexes: [] as IndexForm[],
  versions: "",
  lifetime: "",
  unitMs: UNITS_MS.days,
  schema: "",
};

/** Returns the rules as JSON, or `undefined` if there are none. The schema stays text, so its numbers stay exact. */
function rulesOf(form: typeof EMPTY_FORM): string | undefined {
  const indexes = form.indexes.map((index) => ({ ...index, fields: index.fields.split(",").map((f) => f.trim()) }));
  const rules: Schemas["CollectionRules"] = {
    indexes: indexes.length > 0 ? indexes : undefined,
    versions: Number(form.versions) || undefined,
    expire_after_ms: Number(form.lifetime) * form.unitMs || undefined,
  };
  const schema = syntaxError(form.schema) === undefined && `"schema":${compact(form.schema)}`;
  const members = [JSON.stringify(rules).slice(1, -1), schema].filter(Boolean);
  return members.length > 0 ? `{${members.join(",")}}` : undefined;
}

function IndexFields({ indexes, onChange }: { indexes: IndexForm[]; onChange: (all: IndexForm[]) => void }): ReactNode {
  return (
    <>
      {indexes.map((index, position) => {
        const edit = (changes: Partial<IndexForm>): void => onChange(indexes.with(position, { ...index, ...changes }));
        return (
          <div key={position} className="data-index" role="group" aria-label={`Index ${position + 1}`}>
            <Field label="Index name">
              <input required value={index.name} onChange={({ target }) => edit({ name: target.value })} />
            </Field>
            <Field label="Fields">
              <input
                required
                placeholder="author, address/city"
                value={index.fields}
                onChange={({ target }) => edit({ fields: target.value })}
              />
            </Field>
            <Checkbox label="Unique" checked={index.unique} onChange={(unique) => edit({ unique })} />
            <Button
              variant="quiet"
              icon={X}
              aria-label="Remove index"
              onClick={() => onChange(indexes.toSpliced(position, 1))}
            />
          </div>
        );
      })}
      <div>
        <Button small icon={Plus} onClick={() => onChange([...indexes, { name: "", fields: "", unique: false }])}>
          Add index
        </Button>
      </div>
    </>
  );
}

export function CreateCollection(): ReactNode {
  const navigate = useNavigate();
  const [form, setForm] = useState(EMPTY_FORM);
  const edit = (changes: Partial<typeof form>): void => setForm({ ...form, ...changes });
  const { name } = form;
  const isNamed = NAME.test(name);
  const schemaError = form.schema.trim() === "" ? undefined : syntaxError(form.schema);
  const rules = rulesOf(form);

  const create = async (): Promise<Schemas["CollectionChanged"]> => {
    // The same request would replace the rules of an existing collection.
    if ((await readCollections()).some(({ table }) => table === name)) {
      throw new Error(`The collection ${name} already exists. Choose another name.`);
    }
    const body = rules === undefined ? undefined : new Blob([rules]);
    return api.put(ROUTE, { path: { collection: name }, headers: { "content-type": "application/json" }, body });
  };
  const open = ({ done, change }: Schemas["CollectionChanged"]): void =>
    void navigate(done || change == null ? tablePath({ app: DOCUMENTS, table: name }) : `/changes/${change}`);
  return (
    <Action
      label="New collection"
      title="New collection"
      submitLabel="Create"
      variant="primary"
      icon={Plus}
      permission={`change ${DOCUMENTS}`}
      invalidReason={isNamed ? schemaError : "Enter a valid name."}
      undo={{ possible: true, detail: "You can drop the collection with “seachange collection drop”." }}
      command={cli("collection", "rules", isNamed ? name : "NAME", rules ?? "{}")}
      run={create}
      onDone={open}
    >
      <Field label="Name" hint={NAME_RULE} error={name === "" || isNamed ? undefined : NAME_RULE}>
        <input spellCheck={false} value={name} onChange={({ target }) => edit({ name: target.value })} />
      </Field>
      <IndexFields indexes={form.indexes} onChange={(indexes) => edit({ indexes })} />
      <div className="data-rules">
        <Field label="Earlier versions to retain">
          <input
            type="number"
            min={0}
            placeholder="None"
            value={form.versions}
            onChange={({ target }) => edit({ versions: target.value })}
          />
        </Field>
        <Field label="Expire after the last write">
          <input
            type="number"
            min={1}
            placeholder="Never"
            value={form.lifetime}
            onChange={({ target }) => edit({ lifetime: target.value })}
          />
        </Field>
        <select
          aria-label="Unit of time"
          value={form.unitMs}
          onChange={({ target }) => edit({ unitMs: Number(target.value) })}
        >
          {Object.entries(UNITS_MS).map(([unit, ms]) => (
            <option key={unit} value={ms}>
              {unit}
            </option>
          ))}
        </select>
      </div>
      <Field label="JSON Schema" hint="Optional. Every write is validated against it." error={schemaError}>
        <textarea
          rows={3}
          spellCheck={false}
          value={form.schema}
          onChange={({ target }) => edit({ schema: target.value })}
        />
      </Field>
    </Action>
  );
}
