/** The fields `workflows` and `queues` of `function.json`, and the settings that they imply. PURE. */
import * as KvNames from "../../../contract/protocol/KvNames.ts"

export interface Workflow {
  readonly class: string
  readonly name?: string | undefined
  readonly function?: string | undefined
  readonly store?: string | undefined
}

export interface Producer {
  readonly queue: string
  readonly function?: string | undefined
  readonly delaySeconds?: number | undefined
}

export interface Consumer {
  readonly retries?: number | undefined
  readonly retryDelaySeconds?: number | undefined
  readonly deadLetterQueue?: string | undefined
}

export interface Declared {
  readonly workflows?: Readonly<Record<string, Workflow>> | undefined
  readonly queues?: {
    readonly producers?: Readonly<Record<string, Producer>> | undefined
    readonly consumers?: Readonly<Record<string, Consumer>> | undefined
  } | undefined
}

const bindingPrefix = "__WORKFLOWS"

/** A step is sure of half of its call's timeout, and may take ten minutes by default. */
export const timeoutMs: number = 21 * 60_000

export const maxDelaySeconds: number = 30 * 86_400

export const isUsed = ({ queues, workflows }: Declared = {}): boolean =>
  [workflows, queues?.producers, queues?.consumers].some((each = {}) => Object.keys(each).length > 0)

/** Whether the function has work besides requests, and so needs no handler for them. */
export const hasJobs = ({ queues, workflows = {} }: Declared): boolean =>
  Object.keys(queues?.consumers ?? {}).length > 0 ||
  Object.values(workflows).some((each) => each.function === undefined)

/** Names the key-value binding of the namespace that belongs to a workflow's function. */
export const bindingOf = (workflow: Workflow): string =>
  workflow.function === undefined ? bindingPrefix : `${bindingPrefix}_${workflow.function.replaceAll("-", "_")}`

export const isImplied = (binding: string): boolean => binding.startsWith(bindingPrefix)

/** Returns the key-value bindings that the workflows need. `resolve` gives the deployed name of another function, or
 * of this one. */
export const bindingsOf = (
  { workflows = {} }: Declared,
  resolve: (other: string | undefined) => string
): Readonly<Record<string, string>> =>
  Object.fromEntries(
    Object.values(workflows).filter((each) => each.store === undefined || each.function !== undefined)
      .map((each) => [bindingOf(each), KvNames.workflowPrefix + resolve(each.function)])
  )

export const limitsOf = (declared: Declared): { readonly timeoutMs?: number } => hasJobs(declared) ? { timeoutMs } : {}

/** Gives the consumers in other functions their deployed names. */
export const resolveQueues = ({ queues }: Declared, resolve: (other: string) => string): Declared["queues"] => {
  const producers = Object.entries(queues?.producers ?? {})
    .map(([binding, each]) => [binding, { ...each, function: each.function && resolve(each.function) }])
  return queues && { ...queues, producers: Object.fromEntries(producers) }
}

/** Explains the first declaration that cannot work. `kv` has the function's bindings. */
export const findProblem = (
  { env = {}, queues = {}, transactions, workflows = {} }: Declared & {
    readonly env?: object | undefined
    readonly transactions?: boolean | undefined
  },
  kv: Readonly<Record<string, unknown>>
): string | undefined => {
  const { consumers = {}, producers = {} } = queues
  const names = [{ ...env, ...kv }, workflows, producers].flatMap(Object.keys)
  const twice = names.find((name, at) => names.indexOf(name) !== at)
  if (twice !== undefined) return `two bindings or variables are named ${twice}: rename one`

  for (const [binding, { store }] of Object.entries(workflows)) {
    if (transactions === false) return `${binding} needs transactions: remove "transactions": false`
    if (store !== undefined && !Object.hasOwn(kv, store)) {
      return `the "store" of ${binding} must be a binding under "kv"`
    }
  }
  const own = Object.values(workflows).filter((each) => each.function === undefined)
  for (const [name, same] of Map.groupBy(own, (each) => each.name ?? each.class)) {
    if (new Set(same.map((each) => `${each.class} ${each.store}`)).size > 1) {
      return `two workflows are named ${name}: set another "name"`
    }
  }
  for (const first of Object.keys(consumers)) {
    const visited = new Set([first])
    for (const queue of visited) {
      const next = consumers[queue]?.deadLetterQueue
      if (next === first) return `the dead letters of the queue ${first} return to it: change a "deadLetterQueue"`
      if (next !== undefined) visited.add(next)
    }
  }
  const unread = Object.values(producers).find((each) =>
    each.function === undefined && !Object.hasOwn(consumers, each.queue)
  )
  return unread &&
    `nothing consumes the queue ${unread.queue}: add it to "consumers", or set "function" to the one that does`
}
