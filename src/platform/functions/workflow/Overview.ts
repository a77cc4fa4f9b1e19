/** Lists, describes and wakes a function's executions, for operators. Nothing here returns a payload or a result. */
import { KvError } from "../kv/KvError.ts"
import * as Execution from "./Execution.ts"
import type { Executions } from "./Executions.ts"
import * as History from "./History.ts"
import { summarize, type Summary, unescape } from "./WorkflowKeys.ts"

export interface Group {
  readonly workflow: string
  readonly state: Execution.State
}

/** A final state also counts the executions that have expired. */
export interface Count extends Group {
  readonly count: number
}

export interface Listed extends Execution.Address, Summary {
  readonly state: Execution.State
}

export interface Query {
  readonly workflow?: string | undefined
  readonly states?: ReadonlyArray<Execution.State> | undefined
  readonly limit: number
  readonly cursor?: string | undefined
}

export interface Page {
  readonly items: ReadonlyArray<Listed & { readonly key: string }>
  readonly cursor: string | undefined
}

export interface Detail extends Listed, Omit<History.Ending, "result"> {
  /** The first few deferreds, timers and children that it waits for. */
  readonly awaits: ReadonlyArray<string>
  readonly isInterrupted: boolean
  /** Names the error that it failed or was suspended with. */
  readonly error: string | undefined
  /** The job that is running it, or that failed to. */
  readonly callId: string | undefined
  readonly parents: ReadonlyArray<Execution.Address>
}

const states: ReadonlyArray<Execution.State> = [...Execution.openStates, ...Execution.finalStates]
const wakeLimit = 500
const concurrentWakes = 250

const compare = (a: Group, b: Group): number =>
  states.indexOf(a.state) - states.indexOf(b.state) || Number(a.workflow > b.workflow) - Number(a.workflow < b.workflow)

/** Counts the executions by state and workflow, in the order of a listing. A group that has emptied counts 0. */
export const count = async ({ keys, kv }: Executions): Promise<ReadonlyArray<Count>> => {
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
): Promise<Page> => {
  const { keys, kv } = executions
  const last = cursor === undefined ? undefined : parseCursor(cursor)
  const groups = (await count(executions)).filter((group) =>
    (workflow ?? group.workflow) === group.workflow && (wanted?.includes(group.state) ?? true) &&
    (last === undefined || compare(group, last) >= 0)
  )

  const items: Array<Page["items"][number]> = []
  for (const group of groups) {
    const prefix = keys.indexes(group.state, group.workflow)
    const after = last !== undefined && compare(group, last) === 0 ? prefix + last.rest : undefined
    let next: string | undefined
    do {
      const page = await kv.list<Summary>({ prefix, after, cursor: next, limit: limit - items.length })
      for (const { metadata, name } of page.keys) {
        const id = unescape(name.slice(name.lastIndexOf("/") + 1))
        if (metadata !== undefined) {
          items.push({ workflow: group.workflow, id, state: group.state, key: name, ...metadata })
        }
        if (items.length === limit) return { items, cursor: name.slice(keys.indexRoot.length) }
      }
      next = page.cursor
    } while (next !== undefined)
  }
  return { items, cursor: undefined }
}

export const describe = async (
  executions: Executions,
  { id, workflow }: Execution.Address
): Promise<Detail | undefined> => {
  const execution = await executions.read({ workflow, id })
  if (execution === undefined) return undefined

  const { awaits = [], cause, incarnation, interrupt, lock, parents, state } = execution
  const ending = await executions.readEnding(execution)
  const { omitted, steps } = ending ?? History.toTimeline((await executions.load(incarnation)).entries)
  return {
    workflow,
    id,
    state,
    ...summarize(execution),
    steps,
    omitted,
    awaits,
    isInterrupted: interrupt !== undefined,
    error: History.describeError(ending?.result ?? cause),
    callId: lock?.job,
    parents: parents.map((parent) => ({ workflow: parent.workflow, id: parent.id }))
  }
}

/** Returns the workflows that a version has handlers for, or undefined if it has recorded none. */
export const listHandlers = async (
  { keys, kv }: Executions,
  version: string
): Promise<ReadonlyArray<string> | undefined> =>
  new Map(await kv.get<Array<[string, Array<string>]>>(keys.handlers, "json")).get(version)

/** Enqueues the jobs that one page of executions would have, in case those are lost. It is safe to repeat. */
export const wake = async (
  executions: Executions,
  { cursor }: Pick<Query, "cursor">
): Promise<{ readonly count: number; readonly cursor: string | undefined }> => {
  const page = await list(executions, { cursor, limit: wakeLimit, states: ["running", "waiting", "unstarted"] })
  const send = async ({ id, key, workflow }: Page["items"][number]): Promise<void> => {
    const address = { workflow, id }
    // A restore beside existing keys may have brought back an old row of the index.
    const execution = await executions.update(address, (current, tx) => {
      if (current === undefined || executions.keys.index(address, current) !== key) tx.delete(key)
      return current
    })
    const at = execution?.alarm?.at
    if (execution?.state === "running") await executions.enqueue({ ...address, event: { _tag: "Recover" } })
    else if (at !== undefined) await executions.enqueue({ ...address, event: { _tag: "Alarm", at } }, at)
  }

  for (let at = 0; at < page.items.length; at += concurrentWakes) {
    await Promise.all(page.items.slice(at, at + concurrentWakes).map(send))
  }
  return { count: page.items.length, cursor: page.cursor }
}
