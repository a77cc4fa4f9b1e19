/** Calls this node's copy, and keeps track of its state and of its disk's health. */
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Problems from "../../library/actor/Problems.ts"
import type { CopyState } from "./CopyState.ts"
import type { Command, Commands, Inspection, Reply } from "./database/CommandRunner.ts"
import { DiskPace } from "./DiskPace.ts"
import type { KvDisk } from "./KvDisk.ts"
import { KvError, stale } from "./KvSchemas.ts"
import type * as Layout from "./Layout.ts"
import type { StoreView } from "./StoreView.ts"

/** How long a failure keeps the node from holding a copy. */
const failureMs = 10_000
/** The time in which a working disk can count the rows of any store. */
const maxCountMs = 30_000

/** The commands that may read the whole file. */
const unbounded: ReadonlySet<keyof Commands> = new Set(["inspect", "verify", "countOnce", "salvage", "adopt"])

/** The commands of the database thread, as methods. */
export type Disk = {
  readonly [Name in keyof Commands]: (
    ...input: Parameters<Commands[Name]>
  ) => Effect.Effect<ReturnType<Commands[Name]>, KvError>
}

export class LocalCopy {
  readonly disk: Disk = new Proxy({} as Disk, {
    get: (_, name: keyof Commands) => (input: unknown) => this.#run([name, input])
  })
  /** Its sequence number may lag. */
  state: CopyState | undefined
  /** Undefined until the file has been opened. */
  lastInspection: Inspection | undefined
  /** From 0 to 1, until the whole file has been verified. */
  verification: number | undefined
  /** Opens when an inspection finds rows to verify. */
  readonly unverified: Latch.Latch = Latch.makeUnsafe()
  room = 0
  readonly pace: DiskPace = new DiskPace()
  onChange: () => void = () => {}
  #failure: { readonly message: string; readonly isDiskFault: boolean; readonly until: number } | undefined
  #counts = 0
  /** Whether the next command must first reopen the file, which counts its rows. */
  #isReopening = false
  readonly #store: StoreView
  readonly #thread: KvDisk["Service"]

  constructor(store: StoreView, thread: KvDisk["Service"]) {
    this.#store = store
    this.#thread = thread
  }

  get failure(): string | undefined {
    return this.#store.now() < (this.#failure?.until ?? -Infinity) ? this.#failure?.message : undefined
  }

  /** The failure with its remedy, as the store's callers see it. */
  get obstacle(): string | undefined {
    const { failure } = this
    return failure !== undefined && this.#blamesDisk ? `${failure}; free some space, or repair the disk` : failure
  }

  get #blamesDisk(): boolean {
    return this.failure === undefined || this.#failure?.isDiskFault === true
  }

  /** The term in which this copy is active, unless the node knows that it has ended. */
  get layout(): Layout.Layout | undefined {
    const { state } = this
    return state?.isOpenSinceTerm === true && state.layout?.id === this.#store.known?.id ? state.layout : undefined
  }

  /** Whether the copy has no current term, or has promised a later one. */
  get isFenced(): boolean {
    return (this.state?.promised ?? 0) > (this.layout?.term ?? -1)
  }

  get stalledMs(): number {
    return this.pace.stalledMs(this.#store.now())
  }

  #run(command: Command): Effect.Effect<unknown, KvError> {
    const [name] = command
    return Effect.callback((resume) => {
      this.pace.begin(this.#store.now())
      this.#thread.post(command, (reply) => {
        const isUnbounded = unbounded.has(name) || this.#isReopening
        this.#isReopening = name === "close" || ("reason" in reply && reply.reason === "mismatch")
        const duration = isUnbounded ? "unbounded" : "bounded"
        this.pace.end(this.#store.now(), name === "probe" ? name : duration)

        resume(Effect.suspend(() => this.#read(reply)))
      })
    })
  }

  #read(reply: Reply): Effect.Effect<unknown, KvError> {
    this.room = reply.room ?? this.room
    if ("value" in reply) return Effect.succeed(reply.value)
    if (reply.reason === "stale") return Effect.fail(stale(reply.message || undefined))
    if (reply.reason === "mismatch" || reply.reason === "closed") {
      return Effect.fail(new KvError({ reason: reply.reason, message: reply.message }))
    }

    // Any other failure keeps this node from holding a copy for a while, so the master should review the holders.
    const message = `${this.#store.self} ${reply.message}`
    this.#failure = { message, isDiskFault: reply.reason === "disk", until: this.#store.now() + failureMs }
    this.#store.nudge()
    return Effect.fail(new KvError({ reason: "disk", message }))
  }

  /** Verifies the rest of the file, in steps that let other commands through. */
  readonly finishVerification: Effect.Effect<void, KvError> = Effect.gen({ self: this }, function*() {
    while (this.verification !== undefined) {
      this.verification = yield* this.disk.scrub()
      yield* Effect.sleep(1)
    }
  })

  countRows(command: "verify" | "countOnce"): Effect.Effect<CopyState, KvError> {
    return Effect.acquireUseRelease(
      Effect.sync(() => this.#counts++),
      () => this.disk[command](),
      () => Effect.sync(() => this.#counts--)
    )
  }

  /** Proves that the file has all its rows, before another copy is made equal to it. */
  readonly verify: Effect.Effect<CopyState, KvError> = Effect.andThen(this.finishVerification, this.countRows("verify"))

  /** Whether a count of the rows explains why the disk is busy. */
  get isCountingRows(): boolean {
    return (this.#counts > 0 || this.#isReopening) && this.stalledMs < maxCountMs
  }

  readonly update = <State extends CopyState | undefined>(state: State): State => {
    this.state = state
    this.#store.hasCopy = state !== undefined
    this.#store.learn(state?.layout)
    this.onChange()
    return state
  }

  /** Returns undefined if the disk has failed. */
  readonly inspect: Effect.Effect<Inspection | undefined> = Effect.gen({ self: this }, function*() {
    const found = yield* Effect.orElseSucceed(this.disk.inspect(), () => undefined)
    this.lastInspection = found ?? this.lastInspection
    if (found !== undefined) {
      this.verification = found.verification
      if (found.verification !== undefined) this.unverified.openUnsafe()
      this.update(found.state)
    }

    yield* Problems.replace("kv disk", this.#listProblems(found), { isListed: true })
    return found
  })

  #listProblems(found: Inspection | undefined): Array<Problems.Problem> {
    const problems: Array<Problems.Problem> = (found?.damaged ?? []).map((file) => ({
      check: "kv",
      subject: file,
      message: "its copy of the key-value store was damaged, and has been set aside",
      remedy: `Check the disk. Once the store is available and has your data, delete ${file}*.`,
      isWarning: true
    }))
    if (found?.isIndexed === false) {
      problems.push({
        check: "kv",
        subject: "index",
        message: "it had no room to index the key-value store, so listings and recoveries may be slow",
        remedy: "Free some space in its data directory and in TMPDIR, and restart the node.",
        isWarning: true
      })
    }

    const isFull = this.state !== undefined && this.room <= 0
    const message = this.failure ?? (isFull ? "its disk is too full for the key-value store" : undefined)
    if (message !== undefined) {
      const remedy = this.#blamesDisk ? "Free some space, or repair the disk." : "Fix the cause, and keep the file."
      problems.push({ check: "kv", subject: "disk", message, remedy })
    }
    return problems
  }
}
