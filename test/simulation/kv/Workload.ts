/** Calls random nodes in the background, and records the history for the `Checker`. */
import type * as KvLink from "../../../src/contract/protocol/KvLink.ts"
import type { Outcome } from "../../../src/platform/kv/Client.ts"
import * as Paths from "../../../src/platform/kv/Paths.ts"
import type { Run } from "../../../src/sdk/kv/Client.ts"
import type { KvError } from "../../../src/sdk/kv/KvError.ts"
import * as TestBinding from "../../sdk/kv/TestBinding.ts"
import type { Call } from "./Checker.ts"
import { decode, encode, type KvCluster, namespace } from "./KvCluster.ts"
import { type Host, Ledger } from "./Ledger.ts"
import * as Lifetimes from "./Lifetimes.ts"
import * as Microtasks from "./Microtasks.ts"
import { Tellers } from "./Tellers.ts"
import { Watchers } from "./Watchers.ts"

const kinds = { Get: "get", Put: "put", Delete: "delete", Increment: "increment" } as const

type Operation = Exclude<KvLink.Operation, KvLink.List | KvLink.Touch | KvLink.Commit>

type Ending = Pick<Call, "endedAt" | "isCutOff" | "side">

export interface Features {
  /** Adds commits to the workload. */
  readonly transactions?: boolean | undefined
  readonly watches?: boolean | undefined
}

export class Workload {
  readonly history: Array<Call> = []
  readonly failures: Array<string> = []
  /** They count only if the faults did not allow two sides to write. */
  readonly wrongLifetimes: Array<string> = []
  /** The fewest disks that had a new key when its write was acknowledged. */
  fewestCopies = Infinity
  readonly ledger: Ledger | undefined
  readonly tellers: Tellers | undefined
  readonly watchers: Watchers | undefined
  readonly #cluster: KvCluster
  readonly #prefix: string
  #count = 0
  #pending = 0
  #burstUntil = 0
  #cancel = () => {}

  constructor(cluster: KvCluster, prefix: string, { transactions, watches }: Features) {
    this.#cluster = cluster
    this.#prefix = prefix
    this.ledger = transactions ? this.#makeLedger() : undefined
    this.tellers = transactions ? new Tellers(cluster, prefix, { run: this.#run }) : undefined
    this.watchers = watches ? new Watchers(cluster, prefix, this.history) : undefined
    this.#next()
  }

  /** Keeps batches in flight, so that the fault that follows interrupts one. */
  burst(): void {
    const { world } = this.#cluster
    this.#burstUntil = world.now + 60
    this.#cancel()
    this.#next()
    world.runFor(20 + 30 * world.random())
  }

  /** Waits for the calls that can still take effect. */
  stop(): void {
    this.#cancel()
    for (let waited = 0; waited < 20 && this.#pending > 0; waited++) this.#cluster.world.runFor(100)
    this.#pending = -Infinity
    this.#cluster.world.runFor(1000)
  }

  /** Reads the busy keys through one node. */
  probe(machine: number): void {
    for (const name of ["counter", "register"]) this.#send({ _tag: "Get", ...this.#target(name) }, undefined, machine)
    this.#send({ _tag: "Get", ...this.#target("register"), allowsStale: true }, undefined, machine)
    this.#update("get", machine)
  }

  increment(machine: number): void {
    this.#send({ _tag: "Increment", ...this.#target("counter"), by: 1 }, undefined, machine)
  }

  readonly #run: Host["run"] = (operation, done) =>
    this.#start((machine, end) => this.#cluster.post(machine, operation, end), done)

  #makeLedger(): Ledger {
    return new Ledger(this.#cluster, this.#prefix, {
      run: this.#run,
      track: (put) => {
        this.history.push({ kind: "put", ...put })
        if (put.endedAt < Infinity) this.#countCopies(put.key)
      }
    })
  }

  #target(name: string) {
    return { namespace, key: `${this.#prefix} ${name}` }
  }

  #next(): void {
    const { world } = this.#cluster
    this.#act()
    this.ledger?.act()
    this.tellers?.act()
    this.watchers?.act()
    this.#cancel = world.after(world.random() * (world.now < this.#burstUntil ? 4 : 400), () => this.#next())
  }

  #act(): void {
    const cluster = this.#cluster
    const label = `v${++this.#count}`
    const value = encode(label, cluster.below(60) === 0 ? cluster.pick([70_000, 530_000]) : 0)
    const readBack = ({ key }: Call) => this.#send({ _tag: "Get", namespace, key })
    const put = (name: string) =>
      ({ _tag: "Put", ...this.#target(name), value, metadata: JSON.stringify(label) }) as const
    cluster.pick([
      () => this.#send({ _tag: "Increment", ...this.#target("counter"), by: 1 }, readBack),
      () => this.#send({ _tag: "Increment", ...this.#target("retried"), by: 1, idempotencyKey: label }, readBack),
      () => this.#send(put("register"), readBack),
      cluster.pick([
        () => this.#send({ _tag: "Get", ...this.#target(cluster.pick(["counter", "register"])), allowsStale: true }),
        () => this.#update("get"),
        () => this.#update("increment")
      ]),
      cluster.pick([
        () => this.#list(this.#target(`v${Math.floor(this.#count / 10)}`).key),
        () =>
          Lifetimes.follow(
            cluster,
            this.#target(label).key,
            (operation, done) => this.#start((machine, end) => cluster.post(machine, operation, end), done),
            (violation) => this.wrongLifetimes.push(violation)
          )
      ]),
      () =>
        this.#send(
          { _tag: "Get", ...this.#target("swap") },
          ({ version }) => this.#send({ ...put("swap"), ifVersion: version ?? null })
        ),
      () =>
        this.#send({ ...put(label), ttlMs: 3_000_000 }, (call) => {
          this.#countCopies(call.key)
          if (cluster.below(2) === 0) readBack(call)
          else this.#send({ _tag: "Delete", namespace, key: call.key }, readBack)
        })
    ])()
  }

  #countCopies(key: string): void {
    const copies = [...this.#cluster.machines.values()].flatMap(({ storages }) => storages)
      .filter(({ kv }) => kv.database?.prepare("SELECT 1 FROM rows WHERE path = ?").get(Paths.of(namespace, key)))
    this.fewestCopies = Math.min(this.fewestCopies, copies.length)
  }

  /** Starts a call on a node that takes calls, and runs `done` if its outcome is known. Returns a function that repeats
   * it, or undefined if no node took it. */
  #start(
    post: (machine: number, end: (result: Outcome) => void) => boolean,
    done: (result: Outcome, ending: Ending) => void,
    through?: number
  ): (() => void) | undefined {
    const cluster = this.#cluster
    let hasEnded = false
    const attempt = (): boolean => {
      const open = cluster.running.filter((each) => !cluster.paused.has(each) && !cluster.draining.has(each))
      if (open.length === 0 || hasEnded || this.#pending < 0) return false
      const machine = through ?? cluster.pick(open)
      const side = cluster.sides.get(machine)
      const startedAt = cluster.world.now
      return post(machine, (result) => {
        if (hasEnded || this.#pending < 0) return
        if (result._tag === "Failure" && result.reason === "unavailable") {
          return void this.failures.push(`a call through n${machine} at ${startedAt}: ${result.message}`)
        }

        hasEnded = true
        this.#pending--
        const endedAt = cluster.world.now
        const isCutOff = cluster.resumedAt.has(machine) && cluster.isAloneAwake(machine)
        done(result, { endedAt, isCutOff, side: side === cluster.sides.get(machine) ? side : `${side} ${endedAt}` })
      })
    }
    if (!attempt()) return undefined
    this.#pending++
    return attempt
  }

  #send(operation: Operation, then?: (call: Call) => void, through?: number): void {
    const cluster = this.#cluster
    const call: Call = {
      kind: kinds[operation._tag],
      key: operation.key,
      startedAt: cluster.world.now,
      endedAt: Infinity,
      value: operation._tag === "Put" ? decode(operation.value) : null,
      ifVersion: operation._tag === "Put" ? operation.ifVersion : undefined,
      isStrict: operation._tag === "Get" && operation.allowsStale !== true
    }
    const repeat = this.#start((machine, end) => cluster.post(machine, operation, end), (result, ending) => {
      Object.assign(call, ending)
      if (result._tag === "Failure") return void (call.rejection = result.reason)
      if (result._tag === "Found") call.value = decode(result.value)
      if (result._tag === "Written" && result.count !== undefined) call.value = String(result.count)
      if ("version" in result) call.version = result.version
      // A call must start strictly after the one that it follows.
      cluster.world.after(0.001, () => then?.(call))
    }, through)
    if (repeat === undefined) return

    this.history.push(call)
    if ("idempotencyKey" in operation) { for (const delayMs of [300, 6000]) cluster.world.after(delayMs, repeat) }
  }

  /** Runs a binding's `update`. One that changes nothing counts as a read that must be current. */
  #update(kind: "get" | "increment", through?: number): void {
    const cluster = this.#cluster
    const { world } = cluster
    const { key } = this.#target(kind === "get" ? "register" : "tally")
    const call: Call = { kind, key, startedAt: world.now, endedAt: Infinity, value: null, isStrict: true }
    const change = (text: string | null) => kind === "get" ? text : String(Number(text) + 1)

    const post = (machine: number, end: (result: Outcome) => void): boolean => {
      const run: Run = (head, value) =>
        new Promise((resolve) => {
          if (head._tag === "Commit") throw new Error("an update makes no commit")
          const operation = head._tag === "Put" ? { ...head, value } : { ...head, maxBytes: undefined }
          cluster.post(machine, operation, (result) => world.after(0.001, () => Microtasks.run(() => resolve(result))))
        })
      TestBinding.make(namespace, run).update(key, change).then(
        (text) => end(text === null ? { _tag: "Missing" } : { _tag: "Found", value: encode(text), version: "" }),
        ({ code, message }: KvError) => end({ _tag: "Failure", reason: code as KvLink.Failure["reason"], message })
      )
      return true
    }
    const done = (result: Outcome, ending: Ending): void => {
      // It has lost too many races, and changed nothing.
      if (result._tag === "Failure") return void (call.rejection = result.reason)
      Object.assign(call, ending, { value: result._tag === "Found" ? decode(result.value) : null })
    }
    if (this.#start(post, done, through) !== undefined) this.history.push(call)
  }

  /** A page counts as a read of each key that it covers. A key's metadata repeats its value. */
  #list(prefix: string): void {
    const cluster = this.#cluster
    const startedAt = cluster.world.now
    const isStrict = cluster.below(2) === 0
    const listing = { _tag: "List", namespace, prefix, limit: 20, allowsStale: !isStrict } as const
    this.#start((machine, end) => cluster.post(machine, listing, end), (page, ending) => {
      if (page._tag !== "Page") return
      const found = new Map(page.keys.map(({ key, metadata = "null" }) => [key, JSON.parse(metadata)]))
      const known = this.history.map(({ key }) => key).filter((key) =>
        key.startsWith(prefix) && key <= (page.next ?? key)
      )
      for (const key of new Set([...known, ...found.keys()])) {
        this.history.push({ kind: "get", key, startedAt, isStrict, value: found.get(key) ?? null, ...ending })
      }
    })
  }
}
