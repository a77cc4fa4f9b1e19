/** Runs real bindings whose transactions contend for one key, and so share commits.
 *
 * Each write transaction becomes the head of a chain, stores the head that it read, and increments a counter. The final
 * chain is therefore the only serial order, and every result must agree with it. */
import type { Run } from "../../../src/sdk/kv/Client.ts"
import * as Commits from "../../../src/sdk/kv/Commits.ts"
import type { Transaction } from "../../../src/sdk/kv/Namespace.ts"
import * as Operations from "../../../src/sdk/kv/Operations.ts"
import * as TestBinding from "../../sdk/kv/TestBinding.ts"
import { type KvCluster, namespace } from "./KvCluster.ts"
import type { Host } from "./Ledger.ts"
import * as Microtasks from "./Microtasks.ts"

/** A transaction that is `doomed` ends with a write that the store refuses. */
type Kind = "appends" | "doomed" | "reads" | "throws"

interface Entry {
  readonly name: string
  readonly kind: Kind
  readonly startedAt: number
  /** Infinity unless its caller learned the outcome. */
  endedAt: number
  hasSucceeded: boolean
  /** What its last attempt read. */
  saw: { readonly head: string | null; readonly count: number | undefined } | undefined
}

const kinds: ReadonlyArray<Kind> = [...Array<Kind>(9).fill("appends"), "reads", "reads", "throws", "doomed"]
const timeoutMs = 1500
const maxOpen = 24

export class Tellers {
  readonly #cluster: KvCluster
  readonly #prefix: string
  readonly #bindings: ReadonlyArray<ReturnType<typeof TestBinding.make>>
  readonly #entries: Array<Entry> = []
  #open = 0

  constructor(cluster: KvCluster, prefix: string, host: Pick<Host, "run">) {
    const { world } = cluster
    const run: Run = (head, value) =>
      new Promise((resolve) => {
        const operation = Commits.assemble(head, value, () => world.now)
        if (operation._tag === "Failure") return resolve(operation)

        const settle = (result: Operations.Result) => world.after(0.001, () => Microtasks.run(() => resolve(result)))
        const cancel = world.after(timeoutMs, () => settle(Operations.failure("unavailable", "no response")))
        host.run(operation, (result) => {
          cancel()
          settle(result)
        })
      })
    this.#cluster = cluster
    this.#prefix = `${prefix} teller`
    this.#bindings = [1, 2].map(() => TestBinding.make(namespace, run, () => world.now))
  }

  act(): void {
    const cluster = this.#cluster
    if (cluster.below(3) > 0) return

    const binding = cluster.pick(this.#bindings)
    for (let left = 1 + cluster.below(6); left > 0 && this.#open < maxOpen; left--) this.#start(binding)
  }

  async #transact(entry: Entry, tx: Transaction): Promise<void> {
    const cluster = this.#cluster
    const [headKey, countKey] = [`${this.#prefix} head`, `${this.#prefix} count`]
    const readCount = async () => Number(await tx.get(countKey))
    const order = cluster.pick(["before", "after", "never", "never"])

    const early = order === "before" ? await readCount() : undefined
    const head = await tx.get(headKey)
    if (cluster.below(10) === 0) await new Promise((resolve) => setTimeout(resolve, 30))
    entry.saw = { head, count: order === "after" ? await readCount() : early }
    if (entry.kind === "reads") return

    tx.put(headKey, entry.name)
    tx.put(entry.name, head ?? "none")
    tx.increment(countKey)
    if (entry.kind === "doomed") tx.increment(entry.name)
    if (entry.kind === "throws") throw entry
  }

  #start(binding: ReturnType<typeof TestBinding.make>): void {
    const { world } = this.#cluster
    const name = `${this.#prefix} ${this.#entries.length}`
    const kind = this.#cluster.pick(kinds)
    const entry: Entry = { name, kind, startedAt: world.now, endedAt: Infinity, hasSucceeded: false, saw: undefined }
    const end = (hasSucceeded: boolean) => Object.assign(entry, { endedAt: world.now, hasSucceeded })
    this.#entries.push(entry)
    this.#open++

    Microtasks.run(() =>
      void binding.transaction((tx) => this.#transact(entry, tx)).then(
        () => end(true),
        (error) => error.code === "unavailable" || end(error === entry)
      ).finally(() => this.#open--)
    )
  }

  *check(final: ReadonlyMap<string, string>): Generator<string> {
    const chain: Array<string> = []
    for (let at = final.get(`${this.#prefix} head`); at !== undefined && at !== "none"; at = final.get(at)) {
      if (chain.includes(at)) return yield `[shared] the chain has a cycle at ${at}`
      chain.unshift(at)
    }
    const count = Number(final.get(`${this.#prefix} count`) ?? 0)
    if (count !== chain.length) yield `[shared] the counter is ${count} after ${chain.length} transactions`

    const appended = this.#entries.filter(({ name }) => chain.includes(name))
    for (const { endedAt, hasSucceeded, kind, name, saw, startedAt } of this.#entries) {
      const isApplied = chain.includes(name)
      const mayApply = kind === "appends" && (hasSucceeded || endedAt === Infinity)
      if (final.has(name) !== isApplied) yield `[shared] ${name} is torn, or on a fork of the chain`
      if (isApplied && !mayApply) yield `[shared] ${name} failed, but was applied`
      if (!hasSucceeded || saw === undefined) continue

      const position = chain.indexOf(saw.head ?? "") + 1
      if (kind === "doomed" || (kind === "appends" && chain[position] !== name)) {
        yield `[shared] ${name} succeeded, but does not follow ${saw.head}`
      }
      if (saw.head !== null && position === 0) yield `[shared] ${name} read ${saw.head}, which was never applied`
      if ((saw.count ?? position) !== position) yield `[shared] ${name} read the count ${saw.count} at ${position}`

      const missed = appended.find((other) => other.endedAt < startedAt && chain.indexOf(other.name) >= position)
      if (missed !== undefined) yield `[shared] ${name} missed ${missed.name}, which had ended before it`
    }
  }
}
