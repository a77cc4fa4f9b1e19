/** Lists, describes and wakes a function's executions, for operators. Nothing here returns a payload or a result. */
import { KvError } from "../kv/KvError.ts"
import * as Execution from "./Execution.ts"
import * as ExecutionKey from "./ExecutionKey.ts"
import type { Executions } from "./Executions.ts"
import * as History from "./History.ts"
import { maxKeysPerRead, parse } from "./Records.ts"
import { summarize, type Summary, unescape } from "./WorkflowKeys.ts"

export interface Group {
  readonly workflow: string
  readonly state: Execution.State
}

/** A final state also counts the executions that have expired. */
export interface Count extends Group {
  readonly count: number
}

export interface Listed extends Execution.Address, Omit<Summary, "api"> {
  readonly state: Execution.State
}

export interface Query {
  readonly workflow?: string | undefined
  readonly states?: ReadonlyArray<Execution.State> | undefined
  readonly limit: number
  readonly cursor?: string | undefined
}

/** A row of the index. */
interface Indexed extends Listed {
  readonly indexKey: string
}

export interface Page<Item extends Listed = Listed> {
  readonly items: ReadonlyArray<Item>
  readonly cursor: string | undefined
}

export interface Detail extends Listed, Pick<History.Ending, "omitted" | "steps"> {
  /** The first few deferreds, timers and children that it waits for. */
  readonly awaits: ReadonlyArray<string>
  readonly isInterrupted: boolean
  /** Names the error that it failed or was suspended with. */
  readonly error: string | undefined
  /** The call that is running it, or whose logs have its error or its problem. */
  readonly callId: string | undefined
  readonly parents: ReadonlyArray<Execution.Address>
}

const states: ReadonlyArray<Execution.State> = [...Execution.openStates, ...Execution.finalStates]
const exactCounts = 100
const wakeLimit = 500
const concurrentWakes = 250
/** Begins the cursors of the second pass of `wake`. No state has this name. */
const recordsCursor = "records/"

const compare = (a: Group, b: Group): number =>
  states.indexOf(a.state) - states.indexOf(b.state) || Number(a.workflow > b.workflow) - Number(a.workflow < b.workflow)

const toListed = (
  { id, workflow }: Execution.Address,
  state: Execution.State,
  { api, ...summary }: Summary
): Listed => ({
  workflow,
  id,
  state,
  ...summary,
  key: api === "plain" ? id : summary.key
})

/** In the order of a listing. */
const readCounters = async ({ keys, kv }: Executions): Promise<ReadonlyArray<Count>> => {
  const counts: Array<Count> = []
  let cursor: string | undefined
  do {
    const page = await kv.list({ prefix: keys.counts, values: "text", cursor })
    for (const { name, value } of page.keys) {
      const [text, workflow = ""] = name.slice(keys.counts.length).split("/")
      const state = states.find((each) => each === text)
      if (state !== undefined) {
        counts.push({ workflow: unescape(workflow), state, count: Math.max(0, Number(value)) })
      }
    }
    cursor = page.cursor
  } while (cursor !== undefined)
  return counts.sort(compare)
}

/** Counts the executions by state and workflow. A group that has emptied counts 0. A restore over newer keys can upset
 * the counters, so the index decides whether few executions are unfinished, or none. */
export const count = async (executions: Executions): Promise<ReadonlyArray<Count>> =>
  Promise.all((await readCounters(executions)).map(async (group) => {
    if (Execution.isFinal(group.state)) return group
    const prefix = executions.keys.indexes(group.state, group.workflow)
    const { keys, list_complete } = await executions.kv.list({ prefix, limit: exactCounts })
    return { ...group, count: list_complete ? keys.length : Math.max(keys.length, group.count) }
  }))

const parseCursor = (cursor: string): Group & { readonly rest: string } => {
  const [text, workflow = "", ...rest] = cursor.split("/")
  const state = states.find((each) => each === text)
  if (state === undefined) throw new KvError("invalid", "the cursor must come from the previous page")
  return { state, workflow: unescape(workflow), rest: rest.join("/") }
}

/** Lists by state and workflow. Within those, the next timer, the longest run or the latest result comes first. */
export const list = async (
  executions: Executions,
  { cursor, limit, states: wanted, workflow }: Query
): Promise<Page<Indexed>> => {
  const { keys, kv } = executions
  const last = cursor === undefined ? undefined : parseCursor(cursor)
  const groups = (await readCounters(executions)).filter((group) =>
    (workflow ?? group.workflow) === group.workflow && (wanted?.includes(group.state) ?? true) &&
    (last === undefined || compare(group, last) >= 0)
  )

  const items: Array<Indexed> = []
  for (const group of groups) {
    const prefix = keys.indexes(group.state, group.workflow)
    const after = last !== undefined && compare(group, last) === 0 ? prefix + last.rest : undefined
    let next: string | undefined
    do {
      const page = await kv.list<Summary>({ prefix, after, cursor: next, limit: limit - items.length })
      for (const { metadata, name } of page.keys) {
        const id = unescape(name.slice(name.lastIndexOf("/") + 1))
        if (metadata !== undefined) {
          items.push({ ...toListed({ workflow: group.workflow, id }, group.state, metadata), indexKey: name })
        }
        if (items.length === limit) return { items, cursor: name.slice(keys.indexRoot.length) }
      }
      next = page.cursor
    } while (next !== undefined)
  }
  return { items, cursor: undefined }
}

/** Lists the executions with a key, by workflow. It reads up to two records for each workflow, and no index. */
export const find = async (
  executions: Executions,
  key: string,
  { cursor = "", limit, states: wanted, workflow }: Query
): Promise<Page> => {
  const { keys, kv } = executions
  const workflows = new Set((await readCounters(executions)).map((group) => group.workflow))
  const candidates = [...workflows].filter((each) => (workflow ?? each) === each)
    .flatMap((each) => ExecutionKey.candidatesOf(each, key))
    .map((candidate) => ({ ...candidate, name: keys.execution(candidate) }))
    .filter(({ name }) => name > keys.executions + cursor)
    .sort((a, b) => a.name < b.name ? -1 : 1)

  const items: Array<Listed> = []
  for (let at = 0; at < candidates.length; at += maxKeysPerRead) {
    const batch = candidates.slice(at, at + maxKeysPerRead)
    const records = await kv.get(batch.map(({ name }) => name), { consistent: true })
    for (const { api, name, ...address } of batch) {
      const execution = parse(records.get(name) ?? null)
      if (execution === undefined || execution.api !== api || wanted?.includes(execution.state) === false) continue

      // The record lacks its key if 0.11.0 has started it, or if only a signal has arrived.
      items.push(toListed(address, execution.state, { ...summarize(execution), key: ExecutionKey.toDisplay(key) }))
      if (items.length === limit) return { items, cursor: name.slice(keys.executions.length) }
    }
  }
  return { items, cursor: undefined }
}

export const describe = async (
  executions: Executions,
  { id, workflow }: Execution.Address
): Promise<Detail | undefined> => {
  const execution = await executions.read({ workflow, id })
  if (execution === undefined) return undefined

  const { awaits = [], cause, failedIn, incarnation, interrupt, lock, parents, state } = execution
  const ending = await executions.readEnding(execution)
  const { omitted, steps } = ending ?? History.toTimeline((await executions.load(incarnation)).entries)
  const error = History.describeError(ending?.result ?? cause)
  // 0.11.0 recorded only the calls of steps.
  const failedStep = state === "failed" ? steps.findLast((step) => step.error === error) : undefined
  return {
    ...toListed({ workflow, id }, state, summarize(execution)),
    steps,
    omitted,
    awaits,
    isInterrupted: interrupt !== undefined,
    error,
    callId: lock?.job ?? failedIn ?? ending?.failedIn ?? failedStep?.callId,
    parents: parents.map((parent) => ({ workflow: parent.workflow, id: parent.id }))
  }
}

/** Returns the workflows that a version has handlers for, or undefined if it has recorded none. */
export const listHandlers = async (
  { keys, kv }: Executions,
  version: string
): Promise<ReadonlyArray<string> | undefined> =>
  new Map(await kv.get<Array<[string, Array<string>]>>(keys.handlers, "json")).get(version)

interface Woken {
  readonly count: number
  readonly cursor: string | undefined
}

const inBatches = async <A>(items: ReadonlyArray<A>, use: (item: A) => Promise<unknown>): Promise<void> => {
  for (let at = 0; at < items.length; at += concurrentWakes) {
    await Promise.all(items.slice(at, at + concurrentWakes).map(use))
  }
}

/** A restore beside existing keys may have brought back old rows of the index. */
const pruneIndex = async (executions: Executions, cursor: string | undefined): Promise<Woken> => {
  const page = await list(executions, { cursor, limit: wakeLimit, states: Execution.openStates })
  await inBatches(page.items, (item) =>
    executions.update(item, (current, tx) => {
      if (current === undefined || executions.keys.index(item, current) !== item.indexKey) tx.delete(item.indexKey)
      return current
    }))
  return { count: 0, cursor: page.cursor ?? recordsCursor }
}

/** The timer's own job stands, unless it has run already, as before a restore. */
const rearm = async (executions: Executions, address: Execution.Address, alarm: Execution.Alarm): Promise<void> => {
  let hasRun = false
  await executions.arm(address, alarm, { onDuplicate: (state) => hasRun = state !== "waiting" })
  if (hasRun) await executions.arm(address, { at: alarm.at })
}

/** Enqueues the jobs that one page of executions would have, in case those are lost. It is safe to repeat. It goes by
 * the records, because an execution that moves in the index could slip between two pages. */
export const wake = async (executions: Executions, { cursor }: Pick<Query, "cursor">): Promise<Woken> => {
  if (cursor?.startsWith(recordsCursor) !== true) return pruneIndex(executions, cursor)

  const prefix = executions.keys.executions
  const after = prefix + cursor.slice(recordsCursor.length)
  const page = await executions.kv.list({ prefix, after, limit: wakeLimit, values: "text", consistent: true })
  const open = page.keys.flatMap(({ name, value }) => {
    const [workflow = "", id = ""] = name.slice(prefix.length).split("/").map(unescape)
    const execution = parse(String(value))
    return execution === undefined || Execution.isFinal(execution.state) ? [] : [{ workflow, id, execution }]
  })
  await inBatches(open, async ({ execution: { alarm, state }, ...address }) => {
    if (state === "running") await executions.enqueue({ ...address, event: { _tag: "Recover" } })
    else if (alarm !== undefined) await rearm(executions, address, alarm)
  })

  const last = page.list_complete
    ? undefined
    : page.keys.at(-1)?.name.slice(prefix.length) ?? after.slice(prefix.length)
  return { count: open.length, cursor: last === undefined ? undefined : recordsCursor + last }
}
