/** One engine as a move uses it: changes its gate, and reads, writes and clears its data with the move's own pass. */
import * as Effect from "effect/Effect"
import * as Random from "effect/Random"
import * as Stream from "effect/Stream"
import * as KvLink from "../../../contract/protocol/KvLink.ts"
import * as BufferGarbage from "../../../os/v8/BufferGarbage.ts"
import * as Client from "../Client.ts"
import type { Usage } from "../KvSchemas.ts"
import * as Paths from "../Paths.ts"
import type { StoreView } from "../StoreView.ts"
import * as Engine from "./Engine.ts"
import * as Gate from "./Gate.ts"

type Task<A> = Effect.Effect<A, KvLink.Failure>

/** Marks the receipts of moves, which are not part of the data. */
const sessionPrefix = "move."
/** The approximate garbage of listing and deleting a key. */
const deletionBytes = 8192

export const superseded = KvLink.failure("unavailable", "another node has taken over the move")

export const randomId: Effect.Effect<string> = Effect.map(
  Random.nextIntBetween(0, 36 ** 10),
  (number) => number.toString(36)
)

const routeOf = (engine: Engine.Engine, pass: string): Engine.Route => (_, use) =>
  Effect.catchTag(use(engine, pass), "Closed", () => Effect.fail(superseded))

const run = (client: Client.Client, operation: KvLink.Operation): Task<Client.Outcome> =>
  Effect.callback((resume) =>
    client(operation, (result) => resume(result._tag === "Failure" ? Effect.fail(result) : Effect.succeed(result)))
  )

export class Side {
  /** The gate as it was last read or written here. */
  gate: Gate.Gate = Gate.initial
  #version: string | null = null
  readonly #engine: Engine.Engine
  readonly #mover: string
  readonly #route: Engine.Route
  readonly #gateClient: Client.Client
  readonly #client: Client.Client

  /** `mover` must be a new ID. */
  constructor(store: StoreView, engine: Engine.Engine, mover: string) {
    this.#engine = engine
    this.#mover = mover
    this.#route = routeOf(engine, mover)
    this.#gateClient = Client.make(store, routeOf(engine, Gate.masterPass), `${sessionPrefix}${mover}.gate`)
    this.#client = Client.make(store, this.#route, sessionPrefix + mover)
  }

  /** Whether functions may be using this engine, because a move has opened it. */
  get isInUse(): boolean {
    return this.#version !== null && Gate.isServing(this.gate)
  }

  readonly read: Task<this> = Effect.gen({ self: this }, function*() {
    const result = yield* run(this.#gateClient, { _tag: "Get", ...Gate.target })
    const found = result._tag === "Found" ? result : undefined
    this.gate = Gate.decode(found)
    this.#version = found?.version ?? null
    return this
  })

  /** Changes the gate unless another node has done so since it was read. This also locks out every other mover. */
  set(change: Partial<Gate.Gate>): Task<void> {
    return Effect.gen({ self: this }, function*() {
      const gate = { ...this.gate, mover: this.#mover, ...change }
      yield* this.#engine.requireMajority
      const result = yield* Effect.mapError(
        run(this.#gateClient, { _tag: "Put", ...Gate.target, value: Gate.encode(gate), ifVersion: this.#version }),
        (failure) => failure.reason === "condition-failed" ? superseded : failure
      )
      yield* this.#engine.requireMajority
      this.gate = gate
      if (result._tag === "Written") this.#version = result.version
    })
  }

  get usage(): Task<ReadonlyArray<Usage>> {
    return Effect.map(
      this.#route("read", (engine, pass) => engine.usage(pass)),
      (all) => all.filter(({ namespace }) => namespace !== Gate.target.namespace)
    )
  }

  scan(namespace: string): Stream.Stream<Engine.Entry, KvLink.Failure> {
    const isData = ({ key }: Engine.Entry): boolean => namespace !== Paths.receipts || !key.startsWith(sessionPrefix)
    return Stream.filter(Engine.scan(this.#route, namespace), isData)
  }

  write(writes: ReadonlyArray<Exclude<KvLink.Write, KvLink.Commit>>): Task<void> {
    return Effect.forEach(writes, (write) => run(this.#client, write), { concurrency: "unbounded", discard: true })
  }

  clear(onDeleted: (keys: number) => void = () => {}): Task<void> {
    return Effect.gen({ self: this }, function*() {
      for (const { namespace } of yield* this.usage) {
        let after: string | undefined
        do {
          const page = yield* run(this.#client, {
            _tag: "List",
            namespace,
            prefix: "",
            after,
            limit: KvLink.maxPageSize
          })
          if (page._tag !== "Page") break
          BufferGarbage.addLean(page.keys.length * deletionBytes)
          yield* this.write(page.keys.map(({ key }) => ({ _tag: "Delete", namespace, key })))
          if (!Paths.isInternal(namespace)) onDeleted(page.keys.length)
          after = page.next
        } while (after !== undefined)
      }
    })
  }
}

/** Reads an engine's gate. */
export const open = (store: StoreView, engine: Engine.Engine): Task<Side> =>
  Effect.flatMap(randomId, (mover) => new Side(store, engine, mover).read)
