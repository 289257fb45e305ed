/** Pages of the audit stream. The API cannot filter it, so a search reads a bounded number of records at a time. */

import { api } from "../../api/client";
import { hasCode } from "../../api/error";
import { parseJson } from "../../api/json";
import type { Schemas } from "../../api/types";
import { describeAuditText } from "../../compat/auditText";

const PAGE_SIZE = 50;
const SEARCH_BATCH = 1000;
const SEARCH_BATCHES_MAX = 5;

/** The current names of the entries whose stored names cannot change. `seachange audit` uses the same ones. */
const RENAMED = new Map([
  ["GoOnWithout", "ProceedWithout"],
  ["LetGo", "RetireVersion"],
  ["NoteMember", "UpdateMember"],
  ["PlanGuarded", "PlanWithSafeguards"],
  ["SteerConversion", "ControlConversion"],
  ["SteerMigration", "ControlMigration"],
  ["TakeEvents", "ImportEvents"],
  ["TakeRows", "ImportRows"],
]);

/** The descriptions of the entries whose current names do not explain them. */
const ACTIONS = new Map([
  ["ChangeStep", "Advance or end a change"],
  ["ControlJournal", "Track writes for a migration"],
  ["HandOver", "Hand over to another cluster"],
  ["PlanMembers", "Plan a membership change"],
  ["PlanSecurity", "Plan a security change"],
  ["Replicate", "Plan or advance a migration"],
  ["StepLineage", "Revert, finalize or update a takeover"],
  ["StepTakeover", "Advance a takeover"],
]);

interface StoredRecord {
  index: number;
  by: string;
  token?: string;
  from: string;
  entry: string;
  right: string;
  what?: string;
  outcome: string;
  code?: string;
}

export interface AuditRecord extends StoredRecord {
  offset: number;
  timeMs: number;
  /** The kind of request, for display. */
  action: string;
  /** The description of the request, for display. */
  detail: string;
}

export interface AuditFilter {
  principal: string;
  text: string;
  /** `done`, `rejected`, or empty for both. */
  outcome: string;
}

/** The newest records, those before the offset `before`, or those from the offset `from`. */
export interface AuditPosition {
  before?: number;
  from?: number;
}

export interface AuditPage {
  /** The matching records, newest first. */
  records: AuditRecord[];
  /** The number of records that were examined. */
  searched: number;
  older?: AuditPosition;
  newer?: AuditPosition;
}

function decode({ offset, time_ms: timeMs, value }: Schemas["PartitionRecord"]): AuditRecord {
  // The API uses base64 for text that contains DEL, which JSON does not escape.
  const bytes = (base64: string): Uint8Array => Uint8Array.from(atob(base64), (character) => character.charCodeAt(0));
  const text = value && "text" in value ? value.text : new TextDecoder().decode(bytes(value?.base64 ?? ""));
  const stored = parseJson(text) as StoredRecord;
  const name = RENAMED.get(stored.entry) ?? stored.entry;
  const action = ACTIONS.get(name) ?? name.replace(/\B[A-Z]/g, (letter) => ` ${letter.toLowerCase()}`);
  return { ...stored, offset, timeMs, action, detail: describeAuditText(stored.entry, stored.what) };
}

function matches(record: AuditRecord, { principal, text, outcome }: AuditFilter): boolean {
  const { by, action, detail, right, from, token, code } = record;
  const searchable = [by, action, detail, right, from, token, code].join("\n").toLowerCase();
  return (
    (principal === "" || by === principal) &&
    (outcome === "" || (record.outcome === "done") === (outcome === "done")) &&
    searchable.includes(text.toLowerCase())
  );
}

export function isFiltered(filter: AuditFilter): boolean {
  return Object.values(filter).some((value) => value !== "");
}

export async function readAuditPage(
  position: AuditPosition,
  filter: AuditFilter,
  consistency: Schemas["Consistency"],
  signal: AbortSignal,
): Promise<AuditPage> {
  const isBackward = position.from === undefined;
  const limit = isFiltered(filter) ? SEARCH_BATCH : PAGE_SIZE;
  const found: AuditRecord[] = [];
  // The examined offsets are from `low` up to, but not including, `high`.
  let [low, high] = [Infinity, 0];
  let batch: Schemas["RecordPage"];
  let batches = 0;
  do {
    const next = batches === 0 ? position : { before: low, from: high };
    const query = { limit, consistency, ...(isBackward ? { last: true, before: next.before } : { from: next.from }) };
    try {
      batch = await api.get("/v1/streams/{stream}/records", { path: { stream: "audit" }, query, signal });
    } catch (error) {
      if (hasCode(error, "unknown_stream")) {
        return { records: [], searched: 0 };
      }
      throw error;
    }
    const matching = batch.records.map(decode).filter((record) => matches(record, filter));
    found.push(...(isBackward ? matching.reverse() : matching));
    [low, high] = [Math.min(low, batch.from), Math.max(high, batch.next)];
  } while (
    ++batches < SEARCH_BATCHES_MAX &&
    found.length < PAGE_SIZE &&
    (isBackward ? low > batch.start : high < batch.end)
  );

  const excess = found[PAGE_SIZE];
  if (excess) {
    [low, high] = isBackward ? [excess.offset + 1, high] : [low, excess.offset];
  }
  const records = found.slice(0, PAGE_SIZE);
  return {
    records: isBackward ? records : records.reverse(),
    searched: high - low,
    older: low > batch.start ? { before: low } : undefined,
    newer: high < batch.end && (position.before ?? position.from) !== undefined ? { from: high } : undefined,
  };
}
