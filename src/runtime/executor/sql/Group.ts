/** Makes one attempt to run some requests and confirm them. If it throws, the caller must discard the cache's draft. */
import * as SqlLink from "../../../contract/protocol/SqlLink.ts"
import type { Receipt } from "../../../sdk/sql/Format.ts"
import type { Connection, Transaction } from "./Connection.ts"
import { Overtaken, readHead } from "./Follower.ts"
import type { History } from "./History.ts"
import * as Migrator from "./Migrator.ts"
import type { PageFile } from "./PageFile.ts"
import type { Upkeep } from "./Upkeep.ts"
import { maxOutcomeBytes, type Writer } from "./Writer.ts"

export interface Job {
  readonly attempt: SqlLink.Attempt
  readonly body: Buffer
}

export interface Hooks {
  /** Unix milliseconds. */
  readonly now: () => number
  /** Called before SQLite runs a request, and without one afterward. */
  readonly onRun?: ((attempt?: SqlLink.Attempt) => void) | undefined
  /** Called after SQLite has read the file. It may call `scan`. */
  readonly onRead?: ((file: PageFile) => void) | undefined
}

interface Parts extends Hooks {
  readonly writer: Writer
  readonly upkeep: Upkeep
  /** Whether the cache has caught up since the requests arrived. */
  readonly isCurrent: boolean
}

/** A request that has run. Its outcome is JSON. */
interface Ran {
  readonly outcome: string
  readonly isWrite: boolean
  readonly hasFailed: boolean
  /** Whether it only deletes, which a full database must allow. */
  readonly frees: boolean
}

const lostOutcome = SqlLink.failure("unavailable", "the write was applied, but its result was too large to keep")

/** A null outcome is that of a receipt without one. */
export const toReply = (outcome: string | null, seq: number): SqlLink.Reply =>
  outcome === null ? lostOutcome : { _tag: "Done", seq, value: Buffer.from(outcome) }

export const toReceipt = (id: string, outcome: string): Receipt => [
  id,
  Buffer.byteLength(outcome) <= maxOutcomeBytes ? outcome : null
]

/** Returns the reply to an attempt that must not run, because it has been applied, or may have been. */
export const findReply = (history: History, { after, id }: SqlLink.Attempt, seq: number): SqlLink.Reply | undefined => {
  const outcome = history.outcomeOf(id)
  if (outcome !== undefined) return toReply(outcome, seq)
  return after < history.start ? { _tag: "Outdated", seq } : undefined
}

const parse = (body: Buffer): ReadonlyArray<SqlLink.Statement> => {
  try {
    const statements: unknown = JSON.parse(body.toString())
    return Array.isArray(statements) && statements.every((each) => typeof each?.[0] === "string") ? statements : []
  } catch {
    return [] // The error would quote the text.
  }
}

const toRan = ({ isWrite, outcome }: Transaction<string>, frees: boolean): Ran => ({
  outcome: "error" in outcome ? JSON.stringify(outcome) : `{"result":${outcome.result}}`,
  hasFailed: "error" in outcome,
  isWrite,
  frees
})

const query = (connection: Connection, statements: ReadonlyArray<SqlLink.Statement>): Ran => {
  const texts = statements.map(([sql]) => sql)
  const transaction = connection.transact(texts, () => {
    if (statements.length === 0) throw new Error("the request has no statements")
    const json = JSON.stringify(statements.map((statement) => connection.execute(statement)))
    if (3 * json.length < SqlLink.maxResultBytes || Buffer.byteLength(json) < SqlLink.maxResultBytes) return json
    throw new Error(`the result exceeds ${SqlLink.maxResultBytes / 2 ** 20} MiB: select fewer rows at a time`)
  })
  return toRan(transaction, !transaction.isWrite || texts.every((sql) => /^\s*(?:delete|drop)\b[^;]*;?\s*$/i.test(sql)))
}

const listPending = (connection: Connection, plan: SqlLink.Plan): Ran => {
  const steps = Migrator.findSteps(connection, plan)
  if ("error" in steps) return toRan({ outcome: steps, isWrite: false }, true)

  const pending = steps.result.filter(({ isMarked }) => !isMarked).map(({ name }) => name)
  const result = JSON.stringify({ migrations: [], pending, hasCopy: false } satisfies SqlLink.Changed)
  return toRan({ outcome: { result }, isWrite: false }, true)
}

const migrate = ({ follower: { cache } }: Writer, plan: SqlLink.Plan, hasCopy: boolean): Ran => {
  if (plan.isDryRun === true) return listPending(cache.connection, plan)

  const outcome = Migrator.apply(cache.connection, [plan])
  if ("error" in outcome) cache.disconnect()
  const changed = "error" in outcome
    ? outcome
    : { result: JSON.stringify({ ...outcome.result, hasCopy } satisfies SqlLink.Changed) }
  return toRan({ outcome: changed, isWrite: true }, false)
}

/** The copy is the snapshot from just before the migrations, so the log is folded first. */
const prepareCopy = async ({ upkeep, writer }: Parts, plan: SqlLink.Plan): Promise<boolean> => {
  const pending = Migrator.findSteps(writer.follower.cache.connection, plan)
  const isChange = "result" in pending && pending.result.some(({ isMarked }) => !isMarked)
  if (!isChange || writer.position.head.pages === 0) return false
  await upkeep.foldNow()
  return true
}

export const run = async (jobs: ReadonlyArray<Job>, parts: Parts): Promise<ReadonlyArray<SqlLink.Reply>> => {
  const { isCurrent, now, onRead, onRun, writer } = parts
  const { cache, history } = writer.follower
  const plan: SqlLink.Plan | undefined = jobs[0]?.attempt.kind === "migrate"
    ? JSON.parse(String(jobs[0].body))
    : undefined
  const hasCopy = plan !== undefined && plan.isDryRun !== true && await prepareCopy(parts, plan)

  // Two attempts of one request share an entry.
  const ran = new Map<string, Ran>()
  const settled = jobs.map(({ attempt, body }) => {
    if (ran.has(attempt.id)) return undefined
    const statements = plan === undefined ? parse(body) : []
    const reply = findReply(history, attempt, writer.position.head.seq)
    // A read can always run again.
    if (reply !== undefined && !cache.connection.isRead(statements.map(([sql]) => sql))) return reply

    onRun?.(attempt)
    ran.set(attempt.id, plan === undefined ? query(cache.connection, statements) : migrate(writer, plan, hasCopy))
    return undefined
  })
  onRun?.()
  cache.file.verify()
  onRead?.(cache.file)

  // A retry needs a receipt even if it has changed nothing, or an earlier attempt could still apply the request.
  const draft = cache.capture()
  const isRetried = (id: string): boolean => jobs.some(({ attempt }) => attempt.id === id && attempt.isRetry)
  const writes = [...ran].filter(([id, { hasFailed, isWrite }]) => isWrite && (!hasFailed || isRetried(id)))
  if (draft.frames.size > 0 || writes.some(([id]) => isRetried(id))) {
    await writer.commit(draft, {
      receipts: writes.map(([id, { outcome }]) => toReceipt(id, outcome)),
      usesReserve: !draft.grows || ran.values().every(({ frees }) => frees),
      copy: hasCopy && draft.frames.size > 0 ? { at: now() } : undefined
    })
  } else {
    cache.accept(draft)
    if (!isCurrent && (await readHead(writer.store)).head.id !== writer.position.head.id) throw new Overtaken()
  }

  const seq = writer.follower.position?.head.seq ?? 0
  return jobs.map(({ attempt }, at) => settled[at] ?? toReply(ran.get(attempt.id)?.outcome ?? null, seq))
}
