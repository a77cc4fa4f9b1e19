/** Stores a node's jobs in SQLite. All calls block, so only the database thread may use this module.
 *
 * Job payloads are stored in a separate `elements` table, so that changing a job's state does not rewrite its
 * payload. */
import * as Fs from "node:fs"
import type { DatabaseSync, SQLOutputValue } from "node:sqlite"
import * as SqliteError from "../../../os/SqliteError.ts"
import type * as Job from "../store/Job.ts"
import * as JobRecord from "../store/JobRecord.ts"
import type { JobTable } from "../store/JobTable.ts"
import * as WorkflowJobs from "../store/WorkflowJobs.ts"

const format = 1

/** New jobs are rejected when free disk space falls below this limit, so that existing jobs can still finish. */
const reserveBytes = 64 * 1024 * 1024

const settings = `
  PRAGMA auto_vacuum = INCREMENTAL;
  PRAGMA journal_mode = WAL;
  PRAGMA synchronous = FULL;
  PRAGMA fullfsync = ON;
  PRAGMA journal_size_limit = 8388608;
  PRAGMA temp_store = MEMORY;`

const schema = `
  BEGIN;
  CREATE TABLE jobs (
    seq INTEGER PRIMARY KEY, id TEXT NOT NULL UNIQUE, queue TEXT NOT NULL, state TEXT NOT NULL,
    attempts INTEGER NOT NULL, created_at INTEGER NOT NULL, updated_at INTEGER NOT NULL, run_at INTEGER NOT NULL,
    error TEXT, holders TEXT NOT NULL, generation INTEGER NOT NULL, term INTEGER NOT NULL, revision INTEGER NOT NULL,
    owner TEXT NOT NULL
  );
  CREATE TABLE elements (seq INTEGER PRIMARY KEY, element TEXT NOT NULL);
  CREATE INDEX jobs_waiting ON jobs (owner, queue, run_at) WHERE state = 'waiting';
  CREATE INDEX jobs_by_state ON jobs (queue, state, created_at);
  PRAGMA user_version = ${format};
  COMMIT;`

/** A stored database may lack this table, which is no part of the format. */
const presence = "CREATE TABLE IF NOT EXISTS presence (id INTEGER PRIMARY KEY, seen_at INTEGER NOT NULL)"

const isWorkflow = `instr(substr(element, 1, ${WorkflowJobs.searchLength}), '${WorkflowJobs.marker}') > 0`
/** Lets a listing skip workflows' jobs without reading any element. It is no part of the format either. */
const workflowIndex = `CREATE INDEX IF NOT EXISTS workflow_elements ON elements (seq) WHERE ${isWorkflow}`

const isWorkflowJob = `((state = 'succeeded' AND error IS '${WorkflowJobs.successMark}') OR EXISTS (
  SELECT 1 FROM elements INDEXED BY workflow_elements WHERE elements.seq = jobs.seq AND ${isWorkflow}))`

const columns = "id, queue, state, attempts, created_at, updated_at, run_at, error, holders, generation, term, revision"
const select = `SELECT ${columns} FROM jobs`
const written = [...columns.split(", "), "owner"]

const statements = {
  get: `${select} WHERE id = ?`,
  element: "SELECT element FROM jobs JOIN elements USING (seq) WHERE id = ?",
  isWorkflow: `SELECT 1 FROM jobs WHERE id = ? AND ${isWorkflowJob}`,
  put: `INSERT INTO jobs (${written.join()}) VALUES (${written.map(() => "?").join()})
    ON CONFLICT (id) DO UPDATE SET ${written.slice(1).map((name) => `${name} = excluded.${name}`).join()}`,
  putElement: "REPLACE INTO elements VALUES ((SELECT seq FROM jobs WHERE id = ?), ?)",
  remove: "DELETE FROM jobs WHERE id = ?",
  removeElement: "DELETE FROM elements WHERE seq = (SELECT seq FROM jobs WHERE id = ?)",
  waiting: `${select} INDEXED BY jobs_waiting
    WHERE state = 'waiting' AND owner = ? AND queue = ? ORDER BY run_at, seq LIMIT ? + 0`,
  page: `${select} WHERE id > ? AND holders = ? ORDER BY id LIMIT ?`,
  select: `${select} INDEXED BY jobs_by_state
    WHERE queue = :queue AND state = :state AND created_at <= :time AND (created_at < :time OR id < :id)
      AND substr(id, 1, length(:prefix)) = :prefix AND holders IN (SELECT value FROM json_each(:groups))
      AND NOT (:hides AND ${isWorkflowJob})
    ORDER BY created_at DESC, id DESC LIMIT :limit`,
  olderThan: `${select} INDEXED BY jobs_by_state
    WHERE queue = :queue AND state = :state AND created_at <= :time AND updated_at <= :time
    ORDER BY created_at LIMIT :limit`,
  newerThan: `${select} INDEXED BY jobs_waiting
    WHERE state = 'waiting' AND owner = :owner AND run_at > :time AND updated_at > :time
    ORDER BY run_at - updated_at LIMIT :limit`,
  seenAt: "SELECT seen_at FROM presence",
  setSeenAt: "REPLACE INTO presence VALUES (1, ?)",
  totals: `SELECT holders, queue, state, count(*), sum(${isWorkflowJob}) FROM jobs GROUP BY queue, state, holders`
}

/** Reads a row of `columns`. Rows are arrays because SQLite builds them much faster than objects. */
const toRecord = (row: Record<number, SQLOutputValue>): JobRecord.JobRecord => ({
  id: row[0] as string,
  queue: row[1] as string,
  state: row[2] as Job.State,
  attempts: row[3] as number,
  createdAt: row[4] as number,
  updatedAt: row[5] as number,
  runAt: row[6] as number,
  error: row[7] as string | null ?? undefined,
  holders: JobRecord.holdersOf(row[8] as string),
  generation: row[9] as number,
  term: row[10] as number,
  revision: row[11] as number
})

/** SQLite has no checksums, so parsing is the only way to notice damage inside a large element. */
const toElement = (row: Record<number, SQLOutputValue> | undefined): string | undefined => {
  const element = row?.[0] as string | undefined
  if (element !== undefined) JSON.parse(element)
  return element
}

/** Whether an error means that the file is damaged: SQLITE_CORRUPT, SQLITE_NOTADB, or stored JSON that is invalid. */
export const isDamage = (cause: unknown): boolean =>
  cause instanceof SyntaxError || SqliteError.is(cause, "corrupt", "notADatabase")

/** Reads single rows without using an index. */
export const makeRowReader = (database: DatabaseSync) => {
  const records = database.prepare(`${select} WHERE seq = ?`)
  const elements = database.prepare("SELECT element FROM elements WHERE seq = ?")
  for (const statement of [records, elements]) statement.setReturnArrays(true)
  return {
    record: (seq: number): JobRecord.JobRecord | undefined => {
      const row = records.get(seq)
      return row && toRecord(row)
    },
    element: (seq: number): string | undefined => toElement(elements.get(seq))
  }
}

export interface SqliteTable extends JobTable {
  /** Runs `body` in one transaction, which is durable once this function returns. If `sync` is false, the transaction
   * survives a process crash but may be lost in a power failure. */
  readonly transact: <A>(body: () => A, sync?: boolean) => A
  /** Returns unused pages to the file system. */
  readonly shrink: () => void
}

const migrate = (database: DatabaseSync): void => {
  database.exec("PRAGMA locking_mode = EXCLUSIVE")
  const found = Number(database.prepare("PRAGMA user_version").get()?.["user_version"])
  if (found > format) throw new Error("it was written by a newer release of Shoal; run that release")
  database.exec(found === 0 ? settings + schema : settings)
  database.exec(presence)
  database.exec(workflowIndex)
}

/** Creates the schema if the database is new. `dir` is the directory that contains the database file. */
export const make = (database: DatabaseSync, dir: string): SqliteTable => {
  migrate(database)
  const prepared = new Map(Object.entries(statements).map(([name, text]) => [name, database.prepare(text)]))
  for (const statement of prepared.values()) statement.setReturnArrays(true)
  const sql = (name: keyof typeof statements) => prepared.get(name) ?? database.prepare(statements[name])
  let isSynced = true
  let freeBytes: number | undefined
  return {
    get: (id) => {
      const row = sql("get").get(id)
      return row && toRecord(row)
    },
    element: (id) => toElement(sql("element").get(id)),
    isWorkflow: (id) => sql("isWorkflow").get(id) !== undefined,
    put: (record) => {
      const { attempts, createdAt, element, error = null, holders: [owner = ""], id, queue, runAt, state } = record
      const version = [JobRecord.groupOf(record), record.generation, record.term, record.revision]
      sql("put").run(id, queue, state, attempts, createdAt, record.updatedAt, runAt, error, ...version, owner)
      if (state === "succeeded") sql("removeElement").run(id)
      else if (element !== undefined) sql("putElement").run(id, element)
    },
    remove: (id) => {
      sql("removeElement").run(id)
      sql("remove").run(id)
    },
    waiting: ({ limit, owner, queue }) => sql("waiting").all(owner, queue, limit).map(toRecord),
    page: ({ after, group, limit }) => sql("page").all(after, group, limit).map(toRecord),
    select: ({ after, groups, hidesWorkflows, idPrefix: prefix = "", limit, queue, state }) => {
      const { createdAt: time, id } = after ?? { createdAt: Number.MAX_SAFE_INTEGER, id: "" }
      const hides = Number(hidesWorkflows === true)
      const parameters = { queue, state, time, id, prefix, groups: JSON.stringify(groups), hides, limit }
      return sql("select").all(parameters).map(toRecord)
    },
    olderThan: (query) => sql("olderThan").all(query).map(toRecord),
    newerThan: (query) => sql("newerThan").all(query).map(toRecord),
    seenAt: () => Number(sql("seenAt").get()?.[0] ?? 0),
    setSeenAt: (time) => void sql("setSeenAt").run(time),
    totals: () =>
      sql("totals").all().map((row) => ({
        group: row[0] as string,
        queue: row[1] as string,
        state: row[2] as Job.State,
        count: row[3] as number,
        workflows: row[4] as number
      })),
    hasRoom: () => (freeBytes ??= measure(dir)) > reserveBytes,
    transact: (body, sync = true) => {
      if (sync !== isSynced) database.exec(`PRAGMA synchronous = ${sync ? "FULL" : "NORMAL"}`)
      isSynced = sync
      freeBytes = undefined
      database.exec("BEGIN")
      try {
        const result = body()
        database.exec("COMMIT")
        return result
      } finally {
        if (database.isTransaction) database.exec("ROLLBACK")
      }
    },
    shrink: () => database.exec("PRAGMA incremental_vacuum(8192); PRAGMA wal_checkpoint(TRUNCATE)")
  }
}

const measure = (dir: string): number => {
  const { bavail, bsize } = Fs.statfsSync(dir)
  return bavail * bsize
}
