/** Manages one node process for `shoal dev`, and tracks its replacement after an upgrade.
 *
 * Each node has its own process group, so Ctrl-C reaches only `shoal dev`, which then signals each node once. A
 * node also shuts down when its stdin pipe closes, so it cannot outlive its parent. */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import { spawn as spawnChild } from "node:child_process"
import { createInterface } from "node:readline"
import * as ProcessIdentity from "../../os/process/ProcessIdentity.ts"
import * as Signal from "../../os/process/Signal.ts"
import { CommandError } from "../Failure.ts"
import type { Ready } from "../Session.ts"

/** A process's exit status. Exactly one field is non-null. */
export interface ExitStatus {
  readonly code: number | null
  readonly signal: string | null
}

export interface DevProcess {
  /** The current name, which changes when an upgrade replaces the node. */
  readonly name: string
  readonly pid: number
  /** Waits for the node to report its addresses. Fails if it exits first. */
  readonly ready: Effect.Effect<Ready, CommandError>
  readonly ended: Effect.Effect<ExitStatus>
  readonly isRunning: () => boolean
  /** Returns the most recent stderr lines, oldest first. */
  readonly lines: () => ReadonlyArray<string>
  /** Sends SIGTERM, then kills the process group after a timeout. Returns true if the node had to be killed. */
  readonly stop: Effect.Effect<boolean>
}

export interface Options {
  readonly name: string
  readonly entry: string
  readonly args: ReadonlyArray<string>
  readonly env: Readonly<Record<string, string | undefined>>
  /** Called when an upgrade replaces the node's process. */
  readonly onReplaced: (
    change: { readonly former: string; readonly name: string; readonly pid: number }
  ) => Effect.Effect<
    void
  >
}

const keptLines = 20
const keptColumns = 500

/** How long to wait for remaining output after the process exits. */
const flushDelay = "200 millis"

/** How long a node may take to stop before it is killed. Chosen so that `shoal dev` exits within 5 seconds. */
const stopTimeout = "4 seconds"

/** The JSON line in which a node prints its addresses. A node prints `listening` before `ready`, and accepting either
 * event lets the other nodes start sooner. */
const ReadyLine = Schema.fromJsonString(Schema.Struct({
  event: Schema.Literals(["listening", "ready"]),
  name: Schema.String,
  gossip: Schema.String,
  http: Schema.String,
  rpc: Schema.String,
  data: Schema.String,
  pid: Schema.optional(Schema.Finite)
}))

/** Replacement nodes are not children of this process, so their exit must be detected by polling. */
const pollInterval = "100 millis"

/** Starts a node. The caller is responsible for stopping it. */
export const start = (options: Options): Effect.Effect<DevProcess, CommandError> =>
  Effect.gen(function*() {
    const ready = yield* Deferred.make<Ready, CommandError>()
    const ended = yield* Deferred.make<ExitStatus>()
    const lines: Array<string> = []
    const state = { name: options.name, pid: 0, running: true }
    /** Replacement processes that the node started during an upgrade. */
    const successors: Array<{ readonly name: string; readonly mark: Promise<ProcessIdentity.ProcessIdentity> }> = []
    const fork = Effect.runForkWith(yield* Effect.context<never>())
    const child = spawnChild(process.execPath, [options.entry, "up", ...options.args, "--json", "--die-with-parent"], {
      detached: true,
      stdio: ["pipe", "pipe", "pipe"],
      env: options.env
    })
    const { stdin } = child
    // Keep stdin open after the child exits. A replacement node inherits the pipe, and would shut down if it closed.
    Object.assign(child, { stdin: null })
    const end = (how: ExitStatus) => {
      state.running = false
      stdin.destroy()
      Deferred.doneUnsafe(ready, Effect.fail(startFailure(options.name, how, lines)))
      Deferred.doneUnsafe(ended, Effect.succeed(how))
    }
    /** Switches to the replacement process and waits for it to exit, repeating if that process is replaced too. */
    const replaced = Effect.gen(function*() {
      for (let next = successors.shift(); next !== undefined; next = successors.shift()) {
        const mark = yield* Effect.promise(() => next.mark)
        const isRunning = Effect.promise(() => ProcessIdentity.isRunning(mark))
        if (!(yield* isRunning)) continue
        const { name: former } = state
        Object.assign(state, { name: next.name, pid: mark.pid, running: true })
        yield* options.onReplaced({ former, name: next.name, pid: mark.pid })
        yield* Effect.repeat(Effect.delay(isRunning, pollInterval), { while: (running) => running })
      }
    })
    child.on("error", (error) => {
      lines.push(error.message)
      end({ code: 1, signal: null })
    })
    // "close" fires after all output is read, but may never fire if a grandchild holds the pipes open.
    child.on("close", (code, signal) => successors.length === 0 && state.pid === child.pid && end({ code, signal }))
    child.on("exit", (code, signal) => {
      state.running = successors.length > 0
      fork(
        Effect.sleep(flushDelay).pipe(
          Effect.andThen(replaced),
          Effect.andThen(Effect.sync(() => end({ code, signal })))
        )
      )
    })
    stdin.on("error", () => {}) // The node may exit before the pipe is closed.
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
      Signal.send(state.pid, "SIGTERM")
      for (const { mark } of successors) Signal.send((yield* Effect.promise(() => mark)).pid, "SIGTERM")
      const left = yield* Effect.timeoutOption(Deferred.await(ended), stopTimeout)
      if (Option.isSome(left)) return false
      Signal.sendToGroup(pid, "SIGKILL")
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

export const describeExit = ({ code, signal }: ExitStatus): string =>
  signal === null ? `exited with code ${code ?? 0}` : `was killed by ${signal}`

const startFailure = (name: string, how: ExitStatus, lines: ReadonlyArray<string>): CommandError =>
  new CommandError({
    message: [`${name} ${describeExit(how)} before it was ready`, ...lines.map((line) => `  ${name} | ${line}`)].join(
      "\n"
    )
  })
