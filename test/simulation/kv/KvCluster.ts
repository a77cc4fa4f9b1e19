/** Simulated nodes with a key-value store, and the faults that they can suffer. Machines are numbered from 1. */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import type * as KvLink from "../../../src/contract/protocol/KvLink.ts"
import type { Outcome } from "../../../src/platform/kv/Client.ts"
import { Kv } from "../../../src/platform/kv/Kv.ts"
import type { Review, Status } from "../../../src/platform/kv/KvSchemas.ts"
import * as Operations from "../../../src/sdk/kv/Operations.ts"
import { Fleet } from "../fleet/Fleet.ts"
import { addressesOf, type SimMachine } from "../lifecycle/SimMachine.ts"

export const namespace = "test"

export const selectState = "SELECT json FROM records WHERE name = 'state'"

/** A large value is its label and padding. */
export const encode = (text: string, size = 0) => new TextEncoder().encode(text.padEnd(size))
export const decode = (value: Uint8Array) => new TextDecoder().decode(value).trimEnd()

export class KvCluster extends Fleet {
  readonly paused = new Set<number>()
  readonly resumedAt = new Map<number, number>()
  /** Names each machine's side, from the start of a partition until the cluster has settled. */
  readonly sides = new Map<number, string>()
  /** The machines that are stopping, and so receive no new calls. */
  readonly draining = new Set<number>()
  readonly deletedAt: Array<number> = []
  /** The keys that a recovery has taken from an incomplete copy. */
  readonly recovered = new Set<string>()

  below(count: number): number {
    return Math.floor(this.world.random() * count)
  }

  pick<A>(items: ReadonlyArray<A>): A {
    return items[this.below(items.length)] as A
  }

  shuffle<A>(items: ReadonlyArray<A>): Array<A> {
    const left = [...items]
    return items.flatMap(() => left.splice(this.below(left.length), 1))
  }

  machine(number: number): SimMachine {
    return this.machines.get(number) as SimMachine
  }

  #run(machine: number, operation: KvLink.Operation) {
    const node = this.machine(machine)
    // As a binding does, it asks for room only once a value has turned out to be large.
    const send = (next: KvLink.Operation): Effect.Effect<Outcome> =>
      Effect.callback((resume) =>
        void node.kvRouter?.run(next, (result) =>
          resume(
            result._tag === "Oversized" && next._tag === "Get"
              ? send(Operations.enlarge(next, result))
              : Effect.succeed(result)
          ))
      )
    const isBound = operation._tag === "Get" && operation.maxBytes === undefined
    const fiber = node.embed(
      isBound ? send({ ...operation, maxBytes: Operations.smallBytes }) : Kv.use((kv) => kv.run(operation))
    )
    for (const { _tag } of operation._tag === "Commit" ? operation.writes : [operation]) {
      if (_tag === "Delete") fiber?.addObserver(() => this.deletedAt.push(this.world.now))
    }
    return fiber
  }

  /** Calls `done` unless the node ends first. Returns false if it is not running. */
  post(machine: number, operation: KvLink.Operation, done: (result: Outcome) => void): boolean {
    const fiber = this.#run(machine, operation)
    fiber?.addObserver((exit) => Exit.isSuccess(exit) && done(exit.value))
    return fiber !== undefined
  }

  call(machine: number, operation: KvLink.Operation): Outcome {
    const fiber = this.#run(machine, operation)
    const exit = fiber && this.world.join(fiber)
    if (exit === undefined || Exit.isFailure(exit)) throw new Error(`[responds] n${machine} gave no result`)
    return exit.value
  }

  put(machine: number, key: string, text: string, options?: Partial<KvLink.Put>): Outcome {
    return this.call(machine, { _tag: "Put", namespace, key, value: encode(text), ...options })
  }

  /** Returns the value, null or the failure. */
  get(machine: number, key: string, within = namespace, { allowsStale = false } = {}): string | null | Outcome {
    const result = this.call(machine, { _tag: "Get", namespace: within, key, allowsStale })
    return result._tag === "Found" ? decode(result.value) : result._tag === "Missing" ? null : result
  }

  /** Lists and reads a whole namespace. */
  contents(machine: number, within = namespace): Map<string, string> {
    const found = new Map<string, string>()
    let after: string | undefined
    do {
      const page = this.call(machine, { _tag: "List", namespace: within, prefix: "", after, limit: 50 })
      if (page._tag !== "Page") throw new Error(`[available] a listing failed: ${JSON.stringify(page)}`)
      let left = page.keys.length
      for (const { key } of page.keys) {
        this.post(machine, { _tag: "Get", namespace: within, key }, (result) => {
          found.set(key, result._tag === "Found" ? decode(result.value) : JSON.stringify(result))
          left--
        })
      }
      this.until("read its keys [responds]", () => left === 0)
      after = page.next
    } while (after !== undefined)
    return found
  }

  review(machine: number, review?: Review): Status | undefined {
    const fiber = this.machine(machine).embed(Kv.use((kv) => kv.review(review)))
    const exit = fiber && this.world.join(fiber)
    return exit !== undefined && Exit.isSuccess(exit) ? exit.value : undefined
  }

  /** Runs `shoal kv recover`, which does nothing while the store is available. */
  recover(machine: number): void {
    const isComplete = (each: number) =>
      String(this.machine(each).storage.kv.database?.prepare(selectState).get()?.["json"]).includes(`"history"`)
    const isLossy = this.review(machine)?.obstacle !== undefined && !this.withCopy.some(isComplete)
    this.request(machine, "/system/kv/recover", {})
    if (isLossy) { for (const key of this.contents(this.pick(this.settle())).keys()) this.recovered.add(key) }
  }

  /** The machines that have a file. */
  get withCopy(): ReadonlyArray<number> {
    return this.running.filter((machine) => this.machine(machine).storage.kv.exists())
  }

  /** Waits until exactly `min(N, 3)` machines have a complete copy. Returns them, with the primary first. */
  settle(): ReadonlyArray<number> {
    let holders: Status["holders"] = []
    this.until("settle [converges]", () => {
      const views = this.running.map((each) => this.request(each, "/system/members").body.split("\"alive\"").length - 1)
      if (views.some((alive) => alive !== this.running.length)) {
        this.world.runFor(300)
        return false
      }
      const status = this.review(this.pick(this.running))
      holders = status?.holders.filter(({ state }) => state !== "missing") ?? []
      const count = Math.min(3, this.running.length)
      return status?.obstacle === undefined && holders.length === count && this.withCopy.length === count &&
        holders.every(({ state }) => state === "primary" || state === "current")
    })
    this.sides.clear()
    return holders.map(({ node }) => parseInt(node.slice(1)))
  }

  start(machines: ReadonlyArray<number>): void {
    const seeds = [...new Set([...this.running, ...machines])]
    for (const machine of machines) {
      this.draining.delete(machine)
      this.machine(machine).start(seeds.filter((each) => each !== machine))
    }
    this.everywhere("start [converges]", (machine) => this.request(machine, "/healthz").status !== 0, machines)
  }

  stop(machines: ReadonlyArray<number>): void {
    for (const machine of machines) this.draining.add(machine)
    for (const machine of machines) this.machine(machine).stop()
    this.everywhere("stop [converges]", (machine) => !this.machine(machine).isRunning, machines)
  }

  /** Unlike a crash, peers hear only silence. */
  powerOff(machines: ReadonlyArray<number>): void {
    for (const ip of machines.flatMap(addressesOf)) this.net.vanish(ip)
    this.crash(machines)
  }

  setPaused(machine: number, isPaused: boolean): void {
    this.paused[isPaused ? "add" : "delete"](machine)
    if (!isPaused) this.resumedAt.set(machine, this.world.now)
    this.machine(machine).setPaused(isPaused)
  }

  /** Replaces the current partition. The other machines form one more side. As after `heal`, nodes that have only
   * just been reconnected do not count as one side. */
  split(...groups: ReadonlyArray<ReadonlyArray<number>>): void {
    const all = [...groups, [...this.machines.keys()].filter((machine) => !groups.flat().includes(machine))]
    this.net.heal()
    this.log.push(`${(this.world.now / 1000).toFixed(3)} split ${all.join(" from ")}`)
    this.net.partition(...all.map((side) => side.flatMap(addressesOf)))
    all.forEach((side, i) => side.forEach((machine) => this.sides.set(machine, `${this.sides.get(machine)} ${i}`)))
  }

  /** To the only holder that is awake, a paused one looks like the other side of a partition. */
  isAloneAwake(machine: number): boolean {
    const others = this.withCopy.filter((each) => each !== machine)
    return others.length > 0 && others.every((each) => this.paused.has(each))
  }

  /** A node may still count as cut off until gossip has caught up. */
  heal(): void {
    this.net.heal()
    for (const machine of this.sides.keys()) this.sides.set(machine, `${this.world.now} n${machine}`)
  }
}
