import { GitBranch, SearchX } from "lucide-react";
import { useEffect, useRef, type ReactNode } from "react";
import { Link, useSearchParams } from "react-router";
import { isInProgress, useAllChanges } from "../../api/cluster";
import { Button, Card, Empty, Field, Loaded, Page } from "../../components";
import { sentence } from "../../format";
import { cli } from "../../format/shell";
import { kindLabel, KINDS, titleOf, type Change } from "./change";
import { ChangeTable } from "./ChangeTable";

const PAGE_SIZE = 50;
const IN_PROGRESS = "in-progress";
const STAGES = ["preparing", "ready", "switched", "finalized", "reverted", "aborted"];

/** Returns the changes that match the URL's filters: first those in progress, then the newest. */
function select(changes: Change[], parameters: URLSearchParams): Change[] {
  const [kind, stage] = [parameters.get("kind"), parameters.get("stage")];
  const search = (parameters.get("search") ?? "").trim().toLowerCase();
  return changes
    .filter((change) => !kind || change.kind === kind)
    .filter((change) => !stage || (stage === IN_PROGRESS ? isInProgress(change) : change.stage === stage))
    .filter((change) => `${change.id} ${titleOf(change)} ${change.subject}`.toLowerCase().includes(search))
    .sort((a, b) => Number(isInProgress(b)) - Number(isInProgress(a)) || b.id - a.id);
}

function Filters(): ReactNode {
  const [parameters, setParameters] = useSearchParams();
  const form = useRef<HTMLFormElement>(null);
  // The URL is updated asynchronously, so controlled fields would lose keystrokes. Copy it to the unfocused fields.
  useEffect(() => {
    for (const field of form.current?.querySelectorAll<HTMLInputElement>("[name]:not(input:focus)") ?? []) {
      field.value = parameters.get(field.name) ?? "";
    }
  }, [parameters]);
  return (
    <form
      ref={form}
      role="search"
      className="row row-fields change-filters"
      onSubmit={(event) => event.preventDefault()}
      onChange={(event) => {
        const fields = [...new FormData(event.currentTarget)] as [string, string][];
        setParameters(
          fields.filter(([, value]) => value !== ""),
          { replace: true },
        );
      }}
    >
      <Field label="Search">
        <input name="search" type="search" placeholder="Application, member or ID" />
      </Field>
      <Field label="Kind">
        <select name="kind">
          <option value="">All kinds</option>
          {KINDS.map((kind) => (
            <option key={kind} value={kind}>
              {kindLabel(kind)}
            </option>
          ))}
        </select>
      </Field>
      <Field label="Stage">
        <select name="stage">
          <option value="">All stages</option>
          <option value={IN_PROGRESS}>In progress</option>
          {STAGES.map((stage) => (
            <option key={stage} value={stage}>
              {sentence(stage)}
            </option>
          ))}
        </select>
      </Field>
    </form>
  );
}

function Results({ changes }: { changes: Change[] }): ReactNode {
  const [parameters, setParameters] = useSearchParams();
  const selected = select(changes, parameters);
  const pages = Math.ceil(selected.length / PAGE_SIZE);
  const page = Math.max(1, Math.min(pages, Math.floor(Number(parameters.get("page"))) || 1));
  const goTo = (target: number): void => setParameters({ ...Object.fromEntries(parameters), page: String(target) });
  const empty =
    changes.length === 0 ? (
      <Empty icon={GitBranch} title="No changes yet">
        <Link to="/applications">Install an application</Link>
      </Empty>
    ) : (
      <Empty icon={SearchX} title="No changes match the filters">
        <Link to="/changes">Clear the filters</Link>
      </Empty>
    );
  return (
    <>
      <ChangeTable changes={selected.slice((page - 1) * PAGE_SIZE, page * PAGE_SIZE)} empty={empty} />
      {pages > 1 && (
        <nav className="row row-end change-pages" aria-label="Pages">
          <span className="muted">
            Page {page} of {pages}
          </span>
          <Button small disabled={page === 1} onClick={() => goTo(page - 1)}>
            Newer
          </Button>
          <Button small disabled={page === pages} onClick={() => goTo(page + 1)}>
            Older
          </Button>
        </nav>
      )}
    </>
  );
}

export function ChangeList(): ReactNode {
  return (
    <Page
      title="Changes"
      description="Upgrades, membership changes, migrations and other operations on the running cluster"
      command={cli("change", "list")}
    >
      <Filters />
      <Card flush>
        <Loaded query={useAllChanges()}>{({ changes }) => <Results changes={changes} />}</Loaded>
      </Card>
    </Page>
  );
}
