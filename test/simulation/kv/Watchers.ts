/** Watches the workload's busy keys through random nodes, and checks what each watcher saw. */
import * as Effect from "effect/Effect"
import type * as KvLink from "../../../src/contract/protocol/KvLink.ts"
import { Kv } from "../../../src/platform/kv/Kv.ts"
import type { Call } from "./Checker.ts"
import { decode, type KvCluster, namespace } from "./KvCluster.ts"

interface Sighting {
  readonly value: string | null
  readonly version: string | null
  readonly requestedAt: number
}

interface Watcher {
  readonly key: string
  readonly machine: number
  readonly seen: Array<Sighting>
  /** Identifies the node's process. */
  readonly router: unknown
  /** False once the watch has failed or been stopped. */
  isOpen: boolean
  stop: () => void
}

const maxOpen = 6
/** Covers a primary's silence, and the search for the next one. */
const catchUpMs = 10_000

export class Watchers {
  readonly #cluster: KvCluster
  readonly #prefix: string
  readonly #history: ReadonlyArray<Call>
  readonly #all: Array<Watcher> = []

  constructor(cluster: KvCluster, prefix: string, history: ReadonlyArray<Call>) {
    this.#cluster = cluster
    this.#prefix = prefix
    this.#history = history
  }

  /** Sometimes opens or closes a watch. One key in three is never busy, so only a lost subscription makes it miss. */
  act(): void {
    const cluster = this.#cluster
    const open = this.#all.filter((watcher) => this.#isAlive(watcher))
    if (open.length === maxOpen) return cluster.below(20) === 0 ? cluster.pick(open).stop() : undefined

    const machines = cluster.running.filter((each) => !cluster.paused.has(each))
    if (machines.length === 0) return
    const key = `${this.#prefix} ${cluster.pick(["counter", "swap", "quiet"])}`
    const machine = cluster.pick(machines)
    const watcher: Watcher = {
      key,
      machine,
      router: cluster.machine(machine).kvRouter,
      seen: [],
      isOpen: true,
      stop: () => {}
    }
    this.#all.push(watcher)
    this.#request(watcher)
  }

  /** A killed node's fibers never end. */
  #isAlive({ isOpen, machine, router }: Watcher): boolean {
    return isOpen && this.#cluster.machine(machine).kvRouter === router
  }

  #request(watcher: Watcher): void {
    const { world } = this.#cluster
    const { key, machine, seen } = watcher
    const requestedAt = world.now
    const request = { _tag: "Await", namespace, key, version: seen.at(-1)?.version } as const
    const fiber = this.#cluster.machine(machine).embed(
      Kv.use((kv) =>
        Effect.callback<KvLink.Changed>((resume) =>
          Effect.sync(kv.awaitChange(request, (result) => resume(Effect.succeed(result))))
        )
      )
    )
    watcher.isOpen = fiber !== undefined
    watcher.stop = () => {
      watcher.isOpen = false
      fiber?.interruptUnsafe()
    }

    fiber?.addObserver((exit) => {
      if (exit._tag === "Failure" || exit.value._tag === "Failure") return void (watcher.isOpen = false)
      const found = exit.value._tag === "Found" ? exit.value : undefined
      seen.push({ value: found ? decode(found.value) : null, version: found?.version ?? null, requestedAt })
      world.after(0.001, () => watcher.isOpen && this.#request(watcher))
    })
  }

  /** Compares a watcher's values with the writes. A counter's value is its position among them. */
  *#checkValues({ key, machine, seen }: Watcher, final: string | null): Generator<string> {
    const name = `the watcher of ${key} on n${machine}`
    const writes = this.#history.filter((call) => call.key === key && call.kind !== "get")
    const positionOf = ({ version }: { readonly version?: string | null }) => Number(version?.split(".").at(-1) ?? -1)

    for (const [index, sighting] of seen.entries()) {
      const { requestedAt, value, version } = sighting
      const before = seen[index - 1]
      const wentBack = before !== undefined &&
        (positionOf(sighting) < positionOf(before) || Number(value) < Number(before.value))
      if (wentBack) yield `[watch-order] ${name} saw ${value} after ${before.value}`

      const missed = writes.find((write) => write.endedAt < requestedAt && positionOf(write) > positionOf(sighting))
      if (missed !== undefined) yield `[watch-first] ${name} saw ${value} at ${requestedAt}, after ${missed.value}`

      // A write that was undone and then retried has another version, or is rejected.
      const write = writes.find((each) => each.value === value && value !== null)
      const isUndone = write?.rejection !== undefined || (write?.version ?? version) !== version ||
        Number(value) > Number(final)
      if (isUndone) yield `[watch-undone] ${name} saw ${value} as ${version}, which ended as ${write?.version}`
    }
  }

  /** Call it once the cluster has settled, and the workload has stopped. */
  *check(final: ReadonlyMap<string, string>, mayDiverge: boolean): Generator<string> {
    const cluster = this.#cluster
    const quiet = `${this.#prefix} quiet`
    cluster.put(cluster.pick(cluster.running), quiet, "written")

    const expected = (key: string) => key === quiet ? "written" : final.get(key) ?? null
    const listBehind = () =>
      this.#all.filter((each) => this.#isAlive(each) && each.seen.at(-1)?.value !== expected(each.key))
    for (let ms = 0; ms < catchUpMs && listBehind().length > 0; ms += 100) cluster.world.runFor(100)

    for (const { key, machine, seen } of listBehind()) {
      yield `[watch-current] the watcher of ${key} on n${machine} ended at ${seen.at(-1)?.value}, not ${expected(key)}`
    }
    for (const watcher of this.#all) {
      watcher.stop()
      if (!mayDiverge) yield* this.#checkValues(watcher, expected(watcher.key))
    }
    cluster.call(cluster.pick(cluster.running), { _tag: "Delete", namespace, key: quiet })
  }
}
