/** Finds the functions that have workflow executions. No setting names their binding, so this looks in each one of the
 * versions that have transactions. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Manifest from "../../contract/Manifest.ts"
import * as KvNames from "../../contract/protocol/KvNames.ts"
import type { Enqueue } from "../../sdk/Handler.ts"
import type { Run } from "../../sdk/kv/Client.ts"
import * as Commits from "../../sdk/kv/Commits.ts"
import * as NodeBinding from "../../sdk/kv/NodeBinding.ts"
import { isFinal } from "../../sdk/workflow/Execution.ts"
import { Executions } from "../../sdk/workflow/Executions.ts"
import * as Overview from "../../sdk/workflow/Overview.ts"
import * as AdminError from "../api/AdminError.ts"
import { Catalog } from "../catalog/Catalog.ts"
import * as CatalogState from "../catalog/CatalogState.ts"
import { Kv } from "../kv/Kv.ts"

export interface Owner {
  readonly function: string
  readonly namespace: string
  readonly executions: Executions
  readonly counts: ReadonlyArray<Overview.Count>
}

export interface Options {
  readonly isWanted?: (name: string, namespace: string) => boolean
  /** Without it, the executions can only be read. */
  readonly enqueue?: Enqueue
}

const concurrency = 16

const readOnly: Enqueue = () => Promise.reject(new Error("the executions were opened only for reading"))

export const attempt = <A>(operation: () => Promise<A>): Effect.Effect<A, AdminError.AdminError> =>
  Effect.tryPromise({
    try: operation,
    catch: (cause) => {
      const { code, message } = Object(cause)
      return code === "invalid" ? AdminError.badRequest(String(message)) : AdminError.unavailable(String(message))
    }
  })

const open = Effect.fnUntraced(function*(name: string, namespace: string, enqueue: Enqueue) {
  const store = yield* Kv
  const clock = yield* Clock.Clock
  const runPromise = Effect.runPromiseWith(yield* Effect.context())
  const now = (): number => clock.currentTimeMillisUnsafe()
  const run: Run = (head, value) => {
    const operation = Commits.assemble(head, value, now)
    return operation._tag === "Failure" ? Promise.resolve(operation) : runPromise(store.run(operation))
  }
  const kv = NodeBinding.make(namespace, {
    run,
    now,
    awaitChange: (request, done) => store.awaitChange({ _tag: "Await", namespace, ...request }, done)
  })

  const executions = new Executions({ name, namespace, kv, enqueue, now })
  return {
    function: name,
    namespace,
    executions,
    counts: yield* attempt(() => Overview.count(executions))
  } satisfies Owner
})

/** Returns them by function and namespace. A cluster without bindings reads nothing. */
export const find = Effect.fnUntraced(function*({ enqueue = readOnly, isWanted = () => true }: Options = {}) {
  const candidates = (yield* (yield* Catalog).list).toSorted((a, b) => a.name < b.name ? -1 : 1).flatMap((record) => {
    const versions = record.versions.map(({ manifest }) => manifest).filter(KvNames.hasTransactions)
    const namespaces = [...new Set(versions.flatMap(KvNames.namespacesOf))].sort()
    return namespaces.filter((namespace) => isWanted(record.name, namespace)).map((namespace) => ({
      record,
      namespace
    }))
  })
  if (candidates.length === 0 || !(yield* (yield* Kv).exists)) return []

  const owners = yield* Effect.forEach(
    candidates,
    ({ namespace, record }) =>
      Effect.map(open(record.name, namespace, enqueue), (owner) => {
        const live = CatalogState.manifestOf(record, CatalogState.current(record, Manifest.live)?.version ?? "")
        return { ...owner, live }
      }),
    { concurrency }
  )
  return owners.filter(({ counts }) => counts.length > 0)
})

/** The executions that have started and not finished. */
export const countUnfinished = (counts: ReadonlyArray<Overview.Count>): number =>
  counts.reduce((sum, { count, state }) => isFinal(state) || state === "unstarted" ? sum : sum + count, 0)
