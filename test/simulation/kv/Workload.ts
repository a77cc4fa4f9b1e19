/** Calls random nodes in the background, and records the history for the `Checker`. */
import type * as KvLink from "../../../src/platform/functions/protocol/KvLink.ts"
import * as Paths from "../../../src/platform/kv/Paths.ts"
import type { Call } from "./Checker.ts"
import { decode, encode, type KvCluster, namespace } from "./KvCluster.ts"

const kinds = { Get: "get", Put: "put", Delete: "delete", Increment: "increment" } as const

type Operation = Exclude<KvLink.Operation, KvLink.List | KvLink.Touch>

export class Workload {
  readonly history: Array<Call> = []
  readonly failures: Array<string> = []
  /** The fewest disks that had a new key when its write was acknowledged. */
  fewestCopies = Infinity
  readonly #cluster: KvCluster
  readonly #prefix: string
  #count = 0
  #pending = 0
  #burstUntil = 0
  #cancel = () => {}

  constructor(cluster: KvCluster, prefix: string) {
    this.#cluster = cluster
    this.#prefix = prefix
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
  }

  #target(name: string) {
    return { namespace, key: `${this.#prefix} ${name}` }
  }

  #next(): void {
    const { world } = this.#cluster
    this.#act()
    this.#cancel = world.after(world.random() * (world.now < this.#burstUntil ? 4 : 400), () => this.#next())
  }

  #act(): void {
    const cluster = this.#cluster
    const label = `v${++this.#count}`
    const value = encode(label, cluster.below(60) === 0 ? cluster.pick([70_000, 530_000]) : 0)
    const readBack = ({ key }: Call) => this.#send({ _tag: "Get", namespace, key })
    const put = (name: string) => ({ _tag: "Put", ...this.#target(name), value }) as const
    cluster.pick([
      () => this.#send({ _tag: "Increment", ...this.#target("counter"), by: 1 }, readBack),
      () => this.#send({ _tag: "Increment", ...this.#target("retried"), by: 1, idempotencyKey: label }, readBack),
      () => this.#send(put("register"), readBack),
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

  #send(operation: Operation, then?: (call: Call) => void, through?: number): void {
    const cluster = this.#cluster
    const call: Call = {
      kind: kinds[operation._tag],
      key: operation.key,
      startedAt: cluster.world.now,
      endedAt: Infinity,
      value: operation._tag === "Put" ? decode(operation.value) : null,
      ifVersion: operation._tag === "Put" ? operation.ifVersion : undefined
    }
    const attempt = (): boolean => {
      const open = cluster.running.filter((each) => !cluster.paused.has(each) && !cluster.draining.has(each))
      if (open.length === 0 || this.#pending < 0) return false
      const machine = through ?? cluster.pick(open)
      const side = cluster.sides.get(machine)
      return cluster.post(machine, operation, (result) => {
        if (call.endedAt < Infinity || this.#pending < 0) return
        if (result._tag === "Failure" && result.reason === "unavailable") {
          return void this.failures.push(`${call.kind} through n${machine} at ${call.startedAt}: ${result.message}`)
        }
        this.#pending--
        call.endedAt = cluster.world.now
        call.side = side === cluster.sides.get(machine) ? side : `${side} ${call.endedAt}`
        call.isCutOff = cluster.resumedAt.has(machine) && cluster.isAloneAwake(machine)
        if (result._tag === "Failure") return void (call.rejection = result.reason)
        if (result._tag === "Found") call.value = decode(result.value)
        if (result._tag === "Written" && result.count !== undefined) call.value = String(result.count)
        if ("version" in result) call.version = result.version
        // A call must start strictly after the one that it follows.
        cluster.world.after(0.001, () => then?.(call))
      })
    }
    if (!attempt()) return
    this.#pending++
    this.history.push(call)
    if (!("idempotencyKey" in operation)) return
    for (const delayMs of [300, 6000]) cluster.world.after(delayMs, () => call.endedAt === Infinity && attempt())
  }
}
