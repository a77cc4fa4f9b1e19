/** One node of `shoal dev`: a process of its own that cannot outlive the one that started it. A release replaces it by another one,
 * which it starts itself: that one then is the node.
 *
 * Each runs in a process group of its own, so that Ctrl-C in a terminal reaches only `shoal dev`, which then asks every
 * node once to leave. Its stdin is a pipe from here: when it ends, the node leaves by itself. Of what it writes to stderr the
 * last `keptLines` are kept.
 * Boundary: starts, watches and ends; what the node does is not looked at beyond its ready line. */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import { spawn as spawnChild } from "node:child_process"
import { createInterface } from "node:readline"
import * as ProcessIdentity from "../../os/ProcessIdentity.ts"
import { CommandError } from "../Failure.ts"
import type { Ready } from "../Session.ts"

/** How a process ended: one of the two is set. */
export interface Ended {
  readonly code: number | null
  readonly signal: string | null
}

export interface DevProcess {
  /** Of the node as it is now. */
  readonly name: string
  readonly pid: number
  /** The ready line of the node; fails when it ended before. */
  readonly ready: Effect.Effect<Ready, CommandError>
  readonly ended: Effect.Effect<Ended>
  readonly isRunning: () => boolean
  /** The newest lines of its stderr, oldest first. */
  readonly lines: () => ReadonlyArray<string>
  /** Asks it to leave and kills it, with everything it started, when it has not ended in time. True: it had to. */
  readonly stop: Effect.Effect<boolean>
}

export interface Options {
  readonly name: string
  readonly entry: string
  readonly args: ReadonlyArray<string>
  readonly env: Readonly<Record<string, string | undefined>>
  /** Another process has taken the place of the node. */
  readonly onReplaced: (
    change: { readonly former: string; readonly name: string; readonly pid: number }
  ) => Effect.Effect<
    void
  >
}

const keptLines = 20
const keptColumns = 500

/** How long the last lines of a process that ended are waited for. */
const lastLines = "200 millis"

/** `shoal dev` promises that every process is gone 5 seconds after it was asked to end. */
const patience = "4 seconds"

/** The first line that has the addresses; nodes of one cluster start beside each other. */
const ReadyLine = Schema.fromJsonString(Schema.Struct({
  event: Schema.Literals(["listening", "ready"]),
  name: Schema.String,
  gossip: Schema.String,
  http: Schema.String,
  rpc: Schema.String,
  data: Schema.String,
  pid: Schema.optional(Schema.Finite)
}))

/** How often a process is looked at that others have started. */
const lookEvery = "100 millis"

/** Starts the process; it is up to the caller to `stop` it. */
export const start = (options: Options): Effect.Effect<DevProcess, CommandError> =>
  Effect.gen(function*() {
    const ready = yield* Deferred.make<Ready, CommandError>()
    const ended = yield* Deferred.make<Ended>()
    const lines: Array<string> = []
    const state = { name: options.name, pid: 0, running: true }
    /** Nodes that the node has started to take its place. */
    const successors: Array<{ readonly name: string; readonly mark: Promise<ProcessIdentity.ProcessIdentity> }> = []
    const fork = Effect.runForkWith(yield* Effect.context<never>())
    const child = spawnChild(process.execPath, [options.entry, "up", ...options.args, "--json", "--die-with-parent"], {
      detached: true,
      stdio: ["pipe", "pipe", "pipe"],
      env: options.env
    })
    const { stdin } = child
    // Node would close it when the child ends, but a node that takes its place has the same one.
    Object.assign(child, { stdin: null })
    const end = (how: Ended) => {
      state.running = false
      stdin.destroy()
      Deferred.doneUnsafe(ready, Effect.fail(startFailure(options.name, how, lines)))
      Deferred.doneUnsafe(ended, Effect.succeed(how))
    }
    /** One of the successors is the node from here on, as long as there is one. */
    const replaced = Effect.gen(function*() {
      for (let next = successors.shift(); next !== undefined; next = successors.shift()) {
        const mark = yield* Effect.promise(() => next.mark)
        const isRunning = Effect.promise(() => ProcessIdentity.isRunning(mark))
        if (!(yield* isRunning)) continue
        const { name: former } = state
        Object.assign(state, { name: next.name, pid: mark.pid, running: true })
        yield* options.onReplaced({ former, name: next.name, pid: mark.pid })
        yield* Effect.repeat(Effect.delay(isRunning, lookEvery), { while: (running) => running })
      }
    })
    child.on("error", (error) => {
      lines.push(error.message)
      end({ code: 1, signal: null })
    })
    // Its last lines come before "close"; what it started may keep that from coming at all.
    child.on("close", (code, signal) => successors.length === 0 && state.pid === child.pid && end({ code, signal }))
    child.on("exit", (code, signal) => {
      state.running = successors.length > 0
      fork(
        Effect.sleep(lastLines).pipe(
          Effect.andThen(replaced),
          Effect.andThen(Effect.sync(() => end({ code, signal })))
        )
      )
    })
    stdin.on("error", () => {}) // the node may be gone before its pipe is
    createInterface({ input: child.stdout }).on("line", (line) => {
      const message = Option.getOrUndefined(Schema.decodeOption(ReadyLine)(line))
      if (message === undefined) return
      const { event, name, pid = child.pid } = message
      Deferred.doneUnsafe(ready, Effect.succeed(message))
      if (event === "ready" && pid !== undefined && pid !== child.pid) {
        successors.push({ name, mark: ProcessIdentity.of(pid) })
      }
    })
    createInterface({ input: child.stderr }).on("line", (line) => {
      lines.push(line.slice(0, keptColumns))
      if (lines.length > keptLines) lines.shift()
    })
    const pid = child.pid
    if (pid === undefined) {
      return yield* Effect.flatMap(Deferred.await(ready), () => Effect.die("no process, but ready"))
    }
    state.pid = pid
    const stop = Effect.gen(function*() {
      if (!state.running) return false
      signal(state.pid, "SIGTERM")
      for (const { mark } of successors) signal((yield* Effect.promise(() => mark)).pid, "SIGTERM")
      const left = yield* Effect.timeoutOption(Deferred.await(ended), patience)
      if (Option.isSome(left)) return false
      signal(-pid, "SIGKILL")
      yield* Effect.timeoutOption(Deferred.await(ended), "500 millis")
      return true
    })
    return {
      get name() {
        return state.name
      },
      get pid() {
        return state.pid
      },
      ready: Deferred.await(ready),
      ended: Deferred.await(ended),
      isRunning: () => state.running,
      lines: () => lines,
      stop
    }
  })

/** `a process that was killed by SIGKILL`, `exit 1`. */
export const describeEnd = ({ code, signal }: Ended): string =>
  signal === null ? `exited with code ${code ?? 0}` : `was killed by ${signal}`

const startFailure = (name: string, how: Ended, lines: ReadonlyArray<string>): CommandError =>
  new CommandError({
    message: [`${name} ${describeEnd(how)} before it was ready`, ...lines.map((line) => `  ${name} | ${line}`)].join(
      "\n"
    )
  })

/** A process or, with a negative id, its group. One that is gone already needs no signal. */
const signal = (pid: number, name: "SIGTERM" | "SIGKILL"): void => {
  try {
    process.kill(pid, name)
  } catch {
    // gone
  }
}
