/** Mixes commits with single operations on a few keys, and records them for `SerialOrder`.
 *
 * The check needs the result of every write, even if its caller got none. A commit therefore writes a key of its own, its
 * marker, and a single write is repeated with its idempotency key once the faults have ended. */
import type * as KvLink from "../../../src/contract/protocol/KvLink.ts"
import type { Outcome } from "../../../src/platform/kv/Client.ts"
import { decode, encode, type KvCluster, namespace } from "./KvCluster.ts"
import type { Call, Change, Reading, Result } from "./SerialOrder.ts"
import * as SerialOrder from "./SerialOrder.ts"

export interface Host {
  /** Runs an operation on any node, and calls `done` if its outcome is known. */
  readonly run: (operation: KvLink.Operation, done: (result: Outcome) => void) => void
  /** Has the `Checker` treat a marker like a single write, whose durability does not depend on atomicity. */
  readonly track: (put: { key: string; value: string; startedAt: number; endedAt: number }) => void
}

interface Entry extends Omit<Call, "endedAt" | "result"> {
  readonly operation: KvLink.Operation
  endedAt: number
  result: Result | undefined
}

const toOperation = (change: Change): KvLink.Change => {
  const target = { namespace, key: change.key }
  if (change.kind === "put") return { _tag: "Put", ...target, value: encode(change.value) }
  return change.kind === "delete" ? { _tag: "Delete", ...target } : { _tag: "Increment", ...target, by: 1 }
}

const toResult = (outcome: Outcome): Result => {
  if (outcome._tag === "Written") {
    const { count, version } = outcome
    return version === "" ? { _tag: "Observed" } : { _tag: "Applied", version, count }
  }
  const isConflict = outcome._tag === "Failure" && outcome.reason === "condition-failed"
  return isConflict ? { _tag: "Observed", conflict: outcome.check ?? 0 } : { _tag: "Dropped" }
}

const toReading = (key: string, outcome: Outcome): Reading => [
  key,
  outcome._tag === "Found" ? { value: decode(outcome.value), version: outcome.version } : null
]

export class Ledger {
  readonly #cluster: KvCluster
  readonly #host: Host
  readonly #prefix: string
  readonly #entries: Array<Entry> = []
  /** The terms that were seen on any disk, by ID. */
  #count = 0

  constructor(cluster: KvCluster, prefix: string, host: Host) {
    this.#cluster = cluster
    this.#host = host
    this.#prefix = `${prefix} ledger`
  }

  act(): void {
    const cluster = this.#cluster
    const keys = cluster.shuffle(["a", "b", "c", "d", "count"]).map((name) => `${this.#prefix} ${name}`)
    const some = (least: number) => cluster.shuffle(keys).slice(0, least + cluster.below(3))
    const [key = ""] = keys

    // A commit's reads and writes overlap only by chance, which allows write skew.
    const transact = () => this.#read(some(0), (readings) => this.#commit(readings, some(1)))
    cluster.pick([
      transact,
      transact,
      transact,
      () => this.#read(some(2), (readings) => this.#commit(readings, [])),
      () => this.#commit([], some(1), { isDoomed: true }),
      () => this.#write([], this.#change(key)),
      () => this.#read([key], (readings) => this.#write(readings, this.#change(key))),
      () => this.#readConsistently(key)
    ])()
  }

  /** Finds out the missing results. Call it once the cluster has settled, and no call is running. */
  resolve(): void {
    const cluster = this.#cluster
    const call = (operation: KvLink.Operation): Outcome => {
      const outcome = cluster.call(cluster.pick(cluster.running), operation)
      if (outcome._tag !== "Failure" || outcome.reason !== "unavailable") return outcome
      throw new Error(`[available] a settled store failed: ${outcome.message}`)
    }

    for (const entry of this.#entries.filter(({ result }) => result === undefined)) {
      if (entry.operation._tag !== "Commit") {
        this.#end(entry, call(entry.operation))
        continue
      }

      const marker = call({ _tag: "Get", namespace, key: entry.name })
      entry.result = marker._tag === "Found" ? { _tag: "Applied", version: marker.version } : { _tag: "Dropped" }
      this.#track(entry)
    }
  }

  /** Returns the violations. After a recovery that let two sides write, commits need not be in order. */
  *check(final: ReadonlyMap<string, string>, mayDiverge: boolean): Generator<string> {
    const calls = this.#entries.map((entry) => ({ ...entry, result: entry.result ?? { _tag: "Dropped" } as const }))
    if (!mayDiverge) yield* SerialOrder.check(calls, final)

    const cluster = this.#cluster
    const outcome = cluster.call(cluster.pick(cluster.running), { _tag: "Commit", namespace, checks: [], writes: [] })
    if (outcome._tag !== "Written") {
      yield `[available] a settled store answered a commit with ${JSON.stringify(outcome)}`
    }
  }

  #name(kind: string): string {
    return `${this.#prefix} ${kind} ${++this.#count}`
  }

  #change(key: string): Change {
    if (key.endsWith("count")) return { kind: "increment", key }
    return this.#cluster.below(5) === 0 ? { kind: "delete", key } : { kind: "put", key, value: `v${++this.#count}` }
  }

  /** Reads through any nodes, which may be cut off. */
  #read(keys: ReadonlyArray<string>, then: (readings: ReadonlyArray<Reading>) => void): void {
    if (keys.length === 0) return then([])

    const readings: Array<Reading> = []
    for (const key of keys) {
      this.#host.run({ _tag: "Get", namespace, key }, (outcome) => {
        if (outcome._tag === "Failure" || readings.push(toReading(key, outcome)) < keys.length) return
        this.#cluster.world.after(this.#cluster.pick([0.001, 0.001, 300]), () => then(readings))
      })
    }
  }

  #readConsistently(key: string): void {
    const { world } = this.#cluster
    const startedAt = world.now
    const operation = { _tag: "Get", namespace, key } as const
    this.#host.run(operation, (outcome) => {
      if (outcome._tag === "Failure") return
      const call = { name: this.#name("read"), readings: [toReading(key, outcome)], changes: [] }
      this.#entries.push({ ...call, operation, startedAt, endedAt: world.now, result: { _tag: "Read" } })
    })
  }

  /** A put or a deletion is conditional on the reading of its key, if there is one. */
  #write(readings: ReadonlyArray<Reading>, change: Change): void {
    const name = this.#name(change.kind)
    const call = { name, readings, changes: [change] }
    const operation = { ...toOperation(change), idempotencyKey: name }
    if (operation._tag === "Increment") return this.#start({ ...call, readings: [] }, operation)

    const [ifVersion] = readings.map(([, cell]) => cell?.version ?? null)
    this.#start(call, { ...operation, ifVersion })
  }

  /** A doomed commit ends by incrementing its marker, which is no counter. */
  #commit(readings: ReadonlyArray<Reading>, keys: ReadonlyArray<string>, { isDoomed = false } = {}): void {
    const cluster = this.#cluster
    const name = this.#name("commit")
    const marker: Array<Change> = keys.length === 0 ? [] : [{ kind: "put", key: name, value: "applied" }]
    const doom: Array<Change> = isDoomed ? [{ kind: "increment", key: name }] : []
    const changes = [...marker, ...keys.map((key) => this.#change(key)), ...doom]
    const checks = readings.map(([key, cell]) => ({ key, version: cell?.version ?? null }))
    const claim = cluster.below(8) === 0
      ? { id: `claim ${cluster.below(2)}`, ms: 50, ageMs: cluster.below(99) }
      : undefined
    const writes = changes.map(toOperation)
    this.#start({ name, readings, changes }, { _tag: "Commit", namespace, checks, writes, claim })
  }

  #start(call: Pick<Call, "changes" | "name" | "readings">, operation: KvLink.Operation): void {
    const entry: Entry = {
      ...call,
      operation,
      startedAt: this.#cluster.world.now,
      endedAt: Infinity,
      result: undefined
    }
    this.#entries.push(entry)
    this.#host.run(operation, (outcome) => this.#end(entry, outcome))
  }

  #end(entry: Entry, outcome: Outcome): void {
    entry.endedAt = this.#cluster.world.now
    entry.result = toResult(outcome)
    if (entry.operation._tag === "Commit" && entry.result._tag === "Applied") this.#track(entry)
  }

  #track({ endedAt, name, startedAt }: Entry): void {
    this.#host.track({ key: name, value: "applied", startedAt, endedAt })
  }
}
