/** Starts the members of a group on an executor of their own, with and without isolation. */
import { afterAll, onTestFinished } from "@effect/vitest"
import type * as Executor from "../../../../src/contract/protocol/Executor.ts"
import type * as Group from "../../../../src/contract/protocol/Group.ts"
import * as ExecutorPool from "../../../../src/runtime/executor/pool/ExecutorPool.ts"
import * as Sandboxes from "../../../../src/runtime/executor/sandbox/Sandboxes.ts"
import * as Calls from "../Calls.ts"

export const modes = process.platform === "linux" ? ["without", "with"] as const : ["without"] as const

/** A handler that evaluates the expression in its query, so that a test can make it do anything. */
export const evaluator = `
  let calls = 0
  const kept = []
  const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms))
  const spin = (ms) => { for (const end = Date.now() + ms; Date.now() < end;); }
  export default async (request) => {
    calls++
    return Response.json(await eval(decodeURIComponent(new URL(request.url).search.slice(1))) ?? null)
  }
`

export const send = (instance: Executor.Instance, code: string, method = "GET") =>
  Calls.call(instance, `/?${encodeURIComponent(code)}`, { method })

export const evaluate = async (instance: Executor.Instance, code: string): Promise<unknown> => {
  const { body, error } = await send(instance, code)
  if (error !== undefined) throw new Error(`${error.code}: ${error.message}`)
  return JSON.parse(body)
}

export const makeFixture = () => {
  const folder = Calls.folder()
  const isolation = { dataDir: folder.path, cgroup: false, grants: [], hidden: [] }
  let isolated: Promise<Sandboxes.Sandboxes> | undefined
  afterAll(folder.remove)
  return async (mode: typeof modes[number], options: ExecutorPool.Options = {}) => {
    const log = Calls.lines()
    const sandboxes = mode === "with" ? await (isolated ??= Sandboxes.open(isolation)) : undefined
    const pool = ExecutorPool.make({ spares: 0, initTimeoutMs: 120_000, onLog: log.onLog, sandboxes, ...options })
    const failures: Array<Group.Failure> = []
    const notes: Array<string> = []
    pool.groupListener = {
      onSeparation: () => {},
      onLine: (_, text) => notes.push(text),
      onFailure: (failure) => failures.push(failure)
    }
    onTestFinished(() => pool.close())
    const write = (code = evaluator, changes: Partial<Executor.StartSpec> = {}) =>
      folder.write(code, { options: { group: "g", groupChecks: "strict" }, ...changes })
    return {
      pool,
      log,
      failures,
      notes,
      write,
      start: (...values: Parameters<typeof write>) => pool.start(write(...values)),
      causes: () => pool.separations.map(({ cause, version }) => [version, cause])
    }
  }
}
