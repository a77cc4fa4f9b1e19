/** Embedded job stores in virtual time, with slow disks and a network that can be partitioned. Each node learns of
 * membership changes after its own random delay, so the nodes often disagree. */
import * as Context from "effect/Context"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import type * as Fiber from "effect/Fiber"
import * as Latch from "effect/Latch"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as Random from "effect/Random"
import * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import * as Batcher from "../../../../src/library/actor/Batcher.ts"
import * as Problems from "../../../../src/library/actor/Problems.ts"
import { alwaysCurrent, Trust } from "../../../../src/library/cluster/Trust.ts"
import { Unreachable } from "../../../../src/library/cluster/Unreachable.ts"
import * as EmbeddedStore from "../../../../src/platform/jobs/store/EmbeddedStore.ts"
import * as JobDisk from "../../../../src/platform/jobs/store/JobDisk.ts"
import type { JobPeers } from "../../../../src/platform/jobs/store/JobPeers.ts"
import type { JobStoreError, Service } from "../../../../src/platform/jobs/store/JobStore.ts"
import * as JobTable from "../../../../src/platform/jobs/store/JobTable.ts"
import type * as Ledger from "../../../../src/platform/jobs/store/Ledger.ts"
import * as Readiness from "../../../../src/platform/jobs/store/Readiness.ts"
import * as StoreRules from "../../../../src/platform/jobs/store/StoreRules.ts"
import { TestProcess } from "../../../../src/testing/TestProcess.ts"
import { World } from "../../../../src/testing/World.ts"

export interface Node {
  readonly id: string
  readonly bootId: number
  readonly process: TestProcess
  readonly view: Map<string, Node>
  readonly changed: Latch.Latch
  readonly context: Context.Context<never>
  isMember: boolean
  embedded?: EmbeddedStore.EmbeddedStore
}

export interface Options {
  readonly seed: number
  readonly maxPending?: number
  /** The longest that a message takes to arrive. */
  readonly latencyMs?: number
  /** The longest that a job runs. */
  readonly runMs?: number
  /** A node whose messages take another 100 ms. */
  readonly far?: string
  /** The nodes that every node knew before a restart, and has not heard of since. */
  readonly unheard?: ReadonlySet<string>
  /** Replaces each node's table, to inject faults. */
  readonly wrap?: (table: JobTable.JobTable, id: string) => JobTable.JobTable
}

const workers = 3

export class SimCluster {
  readonly world: World
  readonly nodes = new Map<string, Node>()
  readonly tables = new Map<string, JobTable.JobTable>()
  /** The number of times each job has run to completion. */
  readonly runs = new Map<string, number>()
  requests = 0
  /** The commits that a real disk would sync. */
  syncs = 0
  readonly #options: Options
  #isolated: ReadonlySet<string> = new Set()
  /** Machines that drop connections instead of refusing them. */
  readonly #offline = new Set<string>()
  #boots = 0

  constructor(options: Options) {
    this.world = new World({ seed: options.seed })
    this.#options = options
  }

  between(low: number, high: number): number {
    return low + this.world.random() * (high - low)
  }

  #fork<A, E>({ context, process: { scheduler } }: Node, effect: Effect.Effect<A, E>): Fiber.Fiber<A, E> {
    return Effect.runForkWith(context)(Random.withSeed(effect, this.world.random() * 2 ** 32), { scheduler })
  }

  #canReach(a: string, b: string): boolean {
    return this.#isolated.has(a) === this.#isolated.has(b) && !this.#offline.has(b)
  }

  /** Lets every node discover the state of every other within the given range of delays. */
  #gossip(low: number, high: number, about?: string): void {
    for (const observer of this.nodes.values()) {
      for (const id of new Set([...observer.view.keys(), ...this.nodes.keys()])) {
        if (id === observer.id || (about !== undefined && about !== id && about !== observer.id)) continue
        this.world.after(this.between(low, high), () => {
          const subject = this.nodes.get(id)
          if (subject?.isMember === true && this.#canReach(observer.id, id)) observer.view.set(id, subject)
          else observer.view.delete(id)
          observer.changed.openUnsafe()
        })
      }
    }
  }

  #peersOf(node: Node): JobPeers {
    const { far, latencyMs = 3 } = this.#options
    const deliver = (from: string, to: string, run: () => void) => {
      const delay = this.between(0.2, latencyMs) + (from === far || to === far ? 100 : 0)
      return this.world.after(delay, () => this.#canReach(from, to) && run())
    }
    return {
      self: node.id,
      bootId: node.bootId,
      nodes: Effect.sync(() => [...node.view.values()]),
      hasAbsent: Effect.sync(() => [...this.nodes.keys()].some((id) => id !== node.id && !node.view.has(id))),
      hasLease: Effect.sleep(this.between(0.4, 2 * latencyMs)).pipe(Effect.map(() => !this.#isolated.has(node.id))),
      changes: Stream.fromEffectRepeat(Effect.andThen(node.changed.await, node.changed.close)),
      call: (id, use) =>
        Effect.callback((resume) => {
          this.requests++
          const target = node.view.get(id)
          if (target === undefined) return resume(Effect.fail(new Unreachable({ id, reason: "Dial", detail: "" })))
          deliver(node.id, id, () => {
            if (target.process.state === "ended" || target.embedded === undefined) {
              return resume(Effect.fail(new Unreachable({ id, reason: "Refused", detail: "", hasExited: true })))
            }
            this.#fork(target, use(target.embedded.handlers)).addObserver((exit) =>
              deliver(
                id,
                node.id,
                () => resume(Effect.mapError(exit, () => new Unreachable({ id, reason: "Dial", detail: "" })))
              )
            )
          })
        })
    }
  }

  #diskOf(node: Node): JobDisk.JobDisk {
    const { maxPending = 1000, wrap = (table) => table } = this.#options
    const table = this.tables.get(node.id) ?? wrap(JobTable.makeMemory(), node.id)
    this.tables.set(node.id, table)
    const memory = JobDisk.makeMemory({ self: node.id, maxPending }, table)
    const commits = Batcher.make({
      run: (batch: ReadonlyArray<readonly [Ledger.Operation, Effect.Effect<unknown, JobStoreError>]>) => {
        if (batch.some(([operation]) => operation === "add" || operation === "merge")) this.syncs++
        const applied = Effect.forEach(batch, ([, effect]) => effect)
        return Effect.delay(Effect.tap(applied, Effect.sleep(this.between(0.1, 3))), this.between(0.1, 10))
      },
      sizeOf: () => 1,
      overflow: StoreRules.queueFull,
      fork: (effect) => this.#fork(node, effect)
    })
    return {
      rebuilds: memory.rebuilds,
      run: (operation, input) =>
        commits.submit([operation, memory.run(operation, input)]) as Effect.Effect<
          Ledger.Output<typeof operation>,
          JobStoreError
        >
    }
  }

  #work(store: Service) {
    return store.take({ name: "work", maxAttempts: 1000, retryDelay: () => Effect.succeed(Duration.zero) }).pipe(
      Effect.tap(() => Effect.sleep(this.between(1, this.#options.runMs ?? 300))),
      Effect.map(({ element }) => this.runs.set(String(element), (this.runs.get(String(element)) ?? 0) + 1)),
      Effect.scoped,
      Effect.forever
    )
  }

  start(id: string): void {
    const process = new TestProcess(this.world)
    const own = Effect.runSync(Effect.scoped(Layer.build(Layer.merge(Layer.fresh(Problems.layer), Logger.layer([])))))
    const node: Node = {
      id,
      bootId: ++this.#boots,
      process,
      context: Context.merge(process.context, own),
      view: new Map(),
      changed: Latch.makeUnsafe(),
      isMember: true
    }
    // A node receives the member list when it joins.
    for (const other of this.nodes.values()) {
      if (other.isMember && this.#canReach(id, other.id)) node.view.set(other.id, other)
    }
    this.nodes.set(id, node)
    this.#offline.delete(id)
    const open = EmbeddedStore.make({ disk: this.#diskOf(node), peers: this.#peersOf(node) }).pipe(
      Effect.provideService(Trust, { ...alwaysCurrent, unheard: this.#options.unheard ?? new Set() })
    )
    this.#fork(node, Scope.provide(open, Scope.makeUnsafe())).addObserver((exit) => {
      if (Exit.isFailure(exit)) throw new Error(String(exit.cause))
      node.embedded = exit.value
      for (let i = 0; i < workers; i++) this.#fork(node, this.#work(exit.value.store))
    })
    this.#gossip(1, 300, id)
    this.world.runFor(1)
  }

  /** Kills a process. If the whole machine is `offline`, connections to it time out. */
  kill(id: string, offline = false): void {
    this.nodes.get(id)?.process.end()
    this.nodes.delete(id)
    if (offline) this.#offline.add(id)
    this.#gossip(offline ? 3000 : 100, offline ? 8000 : 1000, id)
  }

  /** Starts a graceful leave, in the same steps as a real node. */
  leave(id: string): void {
    const node = this.nodes.get(id)
    if (node?.embedded === undefined) throw new Error(`${id} is not running`)
    const handOver = Effect.provideService(node.embedded.store.handOver, Logger.CurrentLoggers, new Set())
    const announce = Effect.sync(() => {
      node.isMember = false
      this.#gossip(1, 300, id)
    })
    this.#fork(node, Effect.all([handOver, announce, Effect.sleep(1000), handOver])).addObserver(() => this.kill(id))
  }

  /** Cuts these nodes off from the rest, which keep the lease. An empty list heals the partition. */
  isolate(ids: ReadonlyArray<string>): void {
    this.#isolated = new Set(ids)
    this.#gossip(ids.length === 0 ? 1 : 3000, ids.length === 0 ? 2000 : 8000)
  }

  fork<A, E>(id: string, use: (store: Service) => Effect.Effect<A, E>): Fiber.Fiber<A, E> {
    const node = this.nodes.get(id)
    if (node?.embedded === undefined) throw new Error(`${id} is not running`)
    return this.#fork(node, use(node.embedded.store))
  }

  run<A, E>(id: string, use: (store: Service) => Effect.Effect<A, E>): A {
    const exit = this.world.join(this.fork(id, use))
    if (exit === undefined || Exit.isFailure(exit)) throw new Error(`a request to ${id} failed: ${String(exit?.cause)}`)
    return exit.value
  }

  /** Starts a node with an empty disk, and runs until it is ready. Returns the warnings that it logged. */
  startEmpty(id: string): ReadonlyArray<unknown> {
    this.tables.delete(id)
    this.start(id)
    const node = this.nodes.get(id) as Node
    const warnings: Array<unknown> = []
    const loggers = new Set([Logger.make(({ message }) => warnings.push(message))])
    const ready = Readiness.awaitCopies(this.#peersOf(node), () => {})
    this.run(id, () => Effect.provideService(ready, Logger.CurrentLoggers, loggers))
    return warnings
  }

  problemsOf(id: string): ReadonlyArray<string> {
    return this.run(id, () => Problems.list).map(({ message }) => message)
  }

  /** The running nodes that store a job. */
  holdersOf(job: string): Array<string> {
    return [...this.nodes.keys()].filter((id) => this.tables.get(id)?.get(job) !== undefined)
  }
}
