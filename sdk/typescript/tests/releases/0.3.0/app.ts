// An application for the SDK of release 0.3.0 (commit aa32723). Frozen: do not edit.
import {
  application,
  blobs,
  command,
  config,
  conversion,
  type Infer,
  query,
  Refusal,
  resultHandler,
  s,
  stream,
  table,
} from "seachange-sdk";

const Loan = s.object({
  reader: s.string({ minLength: 1 }),
  tags: s.array(s.string(), { maxItems: 8 }),
  deposit: s.int64(),
});

export const loans = table("loans", Loan, {
  indexes: { tag: { fields: ["tags/*"] }, reader: { fields: ["reader"], unique: true } },
  shape: 2,
  converts: [
    conversion({
      shape: 1,
      schema: s.object({ name: s.string() }),
      up: ({ name }) => ({ reader: name, tags: [], deposit: 0n }),
      down: ({ reader }) => ({ name: reader }),
    }),
  ],
});
export const notices = stream("library.notices", s.enum(["lent", "mailed", "undeliverable"]));
export const deposit = config("deposit", s.int64(), 9007199254740993n);

export const mailed = resultHandler("mailed", {
  context: s.string(),
  run(_, { context, response }) {
    notices.emit(context, response?.ok ? "mailed" : "undeliverable");
  },
});

export const remind = command("remind", {
  internal: true,
  payload: s.string(),
  run: (context, title) =>
    context.call(title, { endpoint: "mail", path: "/send", json: { title }, then: mailed, context: title }),
});

export const lend = command("lend", {
  payload: s.object({
    title: s.string({ pattern: "^[A-Z]" }).describe("The book's title"),
    reader: s.string(),
    dueMs: s.integer({ minimum: 0 }),
    tags: s.array(s.string()).optional(),
    cover: blobs.schema.optional(),
    notes: s
      .record(s.union(s.boolean(), s.number(), s.literal("none")))
      .nullable()
      .optional(),
  }),
  reply: Loan,
  run(context, { title, reader, dueMs, tags = [], cover }) {
    if (loans.has(title)) throw new Refusal("on_loan", `${title} is on loan`);
    if (cover) blobs.keep(cover);
    const loan: Infer<typeof Loan> = { reader, tags, deposit: context.config(deposit) };
    loans.putUntil(title, loan, dueMs + 1000);
    context.schedule(title, dueMs, remind, title);
    notices.emit(title, "lent");
    return loan;
  },
});

export const tagged = query("tagged", {
  payload: s.string(),
  run: (_, tag) => Array.from(loans.index("tag", { equals: [tag] }), (row) => row.key),
});

export default application({
  name: "library",
  version: 1,
  commands: [lend, remind, mailed, blobs.command],
  queries: [tagged],
  tables: [loans, blobs.table],
  streams: [notices],
  config: [deposit],
  endpoints: ["mail"],
});
