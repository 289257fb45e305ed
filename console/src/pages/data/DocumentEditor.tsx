import { Pencil, Plus } from "lucide-react";
import { useMemo, useState, type ComponentProps, type ReactNode } from "react";
import { useNavigate } from "react-router";
import { nodeNow } from "../../activity/clock";
import { ApiError, hasCode } from "../../api/error";
import { Action, Button, Checkbox, Field, Notice, type Undo } from "../../components";
import { formatCount, formatDuration, formatTime } from "../../format";
import { comparable, DocumentDiff } from "./DocumentDiff";
import { isDirty, useDraft, type Draft } from "./drafts";
import { indent, syntaxError } from "./jsonText";
import { keyLabel, keyOfText, rowPath, type Key } from "./keys";
import { readKey, type Row } from "./rows";
import { retainsVersions, type Source } from "./source";
import { generateId, sendWrite, writeCommand, writePermission, type Write } from "./writes";

/** Longer documents are not indented, because that could take them over the size limit. */
const INDENTED_MAX = 200_000;

/** The state of the document after a write's precondition failed. */
interface Conflict {
  /** The other version, or `undefined` if the document was deleted. */
  current?: Row;
  /** Whether the user chose to write over that state. */
  isAccepted: boolean;
}

function startDraft(base: Row | undefined): Draft {
  const stored = base?.json ?? "{}";
  const indented = stored.includes("\n") || stored.length > INDENTED_MAX ? stored : indent(stored);
  const text = indented.length > INDENTED_MAX ? stored : indented;
  return { id: base?.meta?.id ?? "", text, initialText: text, base };
}

function undoOf(source: Source, replaced: Row | undefined): Undo {
  if (!replaced) {
    return { possible: true, detail: "You can delete the document." };
  }
  return retainsVersions(source)
    ? { possible: true, detail: "The collection retains the replaced version, so you can write it again." }
    : { possible: false, detail: "The collection does not retain earlier versions." };
}

function expiryHint({ rules }: Source): string {
  const lifetimeMs = rules?.expire_after_ms;
  return lifetimeMs == null
    ? "Otherwise, the document no longer expires."
    : `This time then overrides the collection’s rule. Otherwise, the document expires ${formatDuration(lifetimeMs)} after this write.`;
}

interface ConflictProps {
  conflict: Conflict;
  text: string;
  onAccept: (isAccepted: boolean) => void;
}

function ConflictView({ conflict: { current, isAccepted }, text, onAccept }: ConflictProps): ReactNode {
  const version = `version ${formatCount(current?.meta?.version)}`;
  return (
    <section className="stack" aria-label="Conflict" ref={scrollIntoView}>
      {current ? (
        <>
          <Notice tone="warning" title={`Another write stored ${version} at ${formatTime(current.meta?.changed_ms)}.`}>
            Copy the changes that you want to keep into your text. Saving replaces the whole document.
          </Notice>
          <DocumentDiff
            before={comparable(current)}
            after={text}
            beforeLabel={`Stored ${version}`}
            afterLabel="Your text"
          />
        </>
      ) : (
        <Notice tone="warning" title="The document was deleted, or has expired." />
      )}
      <Checkbox
        label={current ? `Replace ${version} with my text` : "Create the document again with my text"}
        checked={isAccepted}
        onChange={onAccept}
      />
    </section>
  );
}

function scrollIntoView(element: HTMLElement | null): void {
  element?.scrollIntoView({ block: "center" });
}

/** A text area that React does not write to after it opens. Each write would lay out a large document again. */
function TextEditor(props: ComponentProps<"textarea">): ReactNode {
  const [initial] = useState(props.defaultValue);
  return <textarea {...props} defaultValue={initial} />;
}

interface EditorProps {
  source: Source;
  /** The document to edit, and its latest state. Without it, the editor creates a document. */
  target?: { key: Key; row?: Row };
}

/** A button that opens the editor. Give it a React key that identifies the document. */
export function DocumentEditor({ source, target }: EditorProps): ReactNode {
  const navigate = useNavigate();
  const [draft, setDraft] = useDraft(source.table, target?.key.hex);
  const [conflict, setConflict] = useState<Conflict>();
  const [isSaving, setIsSaving] = useState(false);
  const { id = "", text = "{}", base } = draft ?? {};
  const error = useMemo(() => syntaxError(text), [text]);
  const edit = (changes: Partial<Draft>): void => setDraft(draft && { ...draft, ...changes });

  const replaced = conflict?.isAccepted ? conflict.current : base;
  // A change of the collection's rule moves the expiry time without changing the ETag, so prefer the latest read.
  const isLatest = replaced !== undefined && replaced.meta?.etag === target?.row?.meta?.etag;
  const meta = (isLatest ? target?.row : (replaced ?? base))?.meta;
  const storedExpiryMs = meta?.expires_at_ms;
  // Writing the rule's own deadline would make it explicit, and detach the document from the rule.
  const keepsExpiry = draft?.keepsExpiry ?? !meta?.expires_by_rule;
  // A document that is created again must not inherit the time at which it expired.
  const expiryMs = storedExpiryMs != null && (replaced || storedExpiryMs > nodeNow()) ? storedExpiryMs : undefined;
  const write: Write = {
    how: replaced ? "replace" : "create",
    id: id === "" ? undefined : id,
    if_match: replaced?.meta && [replaced.meta.etag],
    expires_at_ms: keepsExpiry ? expiryMs : undefined,
  };

  const save = async (): Promise<string> => {
    setIsSaving(true);
    const writtenId = write.id ?? generateId();
    try {
      await sendWrite(source.table, { ...write, id: writtenId }, text);
      setDraft(undefined);
      return writtenId;
    } catch (failure) {
      if (failure instanceof ApiError && failure.isOutcomeUnknown) {
        // With the same id, a retry cannot create a second document.
        edit({ id: writtenId, mayBeSaved: true });
      }
      if (!hasCode(failure, "precondition_failed")) {
        throw failure;
      }
      const [current] = (await readKey(source, keyOfText(writtenId))).rows;
      if (draft?.mayBeSaved && current?.json?.trim() === text.trim()) {
        setDraft(undefined);
        return writtenId;
      }
      setConflict({ current, isAccepted: false });
      const cause = replaced ? "The document changed after you started editing" : "A document with this id exists";
      const effect = draft?.mayBeSaved ? ", possibly through your earlier attempt" : ", so your text was not saved";
      throw new Error(`${cause}${effect}. Resolve the conflict above.`, { cause: failure });
    } finally {
      setIsSaving(false);
    }
  };
  const onOpenChange = (isOpen: boolean): void => {
    setConflict(undefined);
    if (isOpen && !isDirty(draft)) {
      setDraft(startDraft(target?.row));
    }
  };

  const missing = target?.row ? "A file cannot be edited." : "The document does not exist.";
  const unresolved = conflict?.isAccepted === false ? "Resolve the conflict first." : undefined;
  return (
    <>
      {isDirty(draft) && (
        <Button variant="quiet" disabled={isSaving} onClick={() => setDraft(undefined)}>
          Discard draft
        </Button>
      )}
      <Action
        label={isDirty(draft) ? "Resume draft" : target ? "Edit" : "New document"}
        title={target ? `Edit ${keyLabel(target.key)}` : `New document in ${source.table}`}
        submitLabel={target ? "Save" : "Create"}
        variant="primary"
        icon={target ? Pencil : Plus}
        wide
        permission={writePermission(source.table)}
        disabledReason={target && target.row?.json === undefined && !isDirty(draft) ? missing : undefined}
        invalidReason={error === undefined ? unresolved : "The document is not valid JSON."}
        undo={undoOf(source, replaced)}
        command={writeCommand(source.table, write, text)}
        run={save}
        success="The document was saved."
        onOpenChange={onOpenChange}
        onDone={(written) => target ?? void navigate(rowPath(source, keyOfText(written)))}
      >
        {!target && (
          <Field label="Id" hint="Leave it empty to generate one.">
            <input
              className="mono"
              spellCheck={false}
              readOnly={isSaving}
              value={id}
              onChange={(event) => {
                setConflict(undefined);
                edit({ id: event.target.value });
              }}
            />
          </Field>
        )}
        <Field
          label={base ? `Document (based on version ${formatCount(base.meta?.version)})` : "Document"}
          hint="The text is saved exactly as you type it. If you close this dialog, it is kept as a draft."
          error={error}
        >
          <TextEditor
            rows={conflict ? 7 : 14}
            spellCheck={false}
            readOnly={isSaving}
            defaultValue={text}
            onChange={(event) => edit({ text: event.target.value })}
          />
        </Field>
        {conflict && (
          <ConflictView
            conflict={conflict}
            text={text}
            onAccept={(isAccepted) => setConflict({ ...conflict, isAccepted })}
          />
        )}
        {expiryMs !== undefined && (
          <Checkbox
            label={`Keep the expiry time, ${formatTime(expiryMs)}`}
            hint={expiryHint(source)}
            checked={keepsExpiry}
            onChange={(checked) => edit({ keepsExpiry: checked })}
          />
        )}
      </Action>
    </>
  );
}
