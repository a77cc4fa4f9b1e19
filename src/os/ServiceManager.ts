/** What passes between a process and its service manager, such as systemd: sockets that were opened for it, and whether it is ready,
 * works or ends.
 *
 * Node cannot send datagrams to a Unix socket, and to start `systemd-notify` for each message would hold gossip up
 * (see `handlers/Starter`). So a shell that was started once passes lines on to it.
 * Boundary: the caller defines ready and alive. Without a service manager nothing here has an effect. */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import { type ChildProcess, spawn } from "node:child_process"
import type process from "node:process"
import { NodeHttp } from "./NodeHttp.ts"

type Env = typeof process.env

/** The first descriptor that is handed over (sd_listen_fds(3)). */
const firstDescriptor = 3

const take = (env: Env, name: string): string | undefined => {
  const value = env[name]
  Reflect.deleteProperty(env, name) // it is not for processes that this one starts
  return value === "" ? undefined : value
}

/** `Foreign`: they are for another process, such as a shell around this one. `Unclear`: there is no single socket for HTTP. */
export type Sockets =
  | { readonly _tag: "None" }
  | { readonly _tag: "Http"; readonly descriptor: number }
  | { readonly _tag: "Foreign"; readonly owner: string }
  | { readonly _tag: "Unclear"; readonly message: string }

/** The sockets that were handed over. */
export const sockets = (env: Env, pid: number): Sockets => {
  const [count, names = "", owner = ""] = ["LISTEN_FDS", "LISTEN_FDNAMES", "LISTEN_PID"].map((name) => take(env, name))
  if (count === undefined || count === "0") return { _tag: "None" }
  if (Number(owner) !== pid) return { _tag: "Foreign", owner }
  const all = names.split(":")
  const named = all.indexOf("http")
  if (count !== "1" && (named === -1 || all.lastIndexOf("http") !== named)) {
    const remedy = named === -1 && new Set(all).size > 1
      ? "name the one for HTTP with FileDescriptorName=http"
      : "keep a single ListenStream= line in the socket unit (ListenStream=8080 covers both IPv4 and IPv6)"
    return { _tag: "Unclear", message: `the node inherited ${count} sockets but serves only one; ${remedy}` }
  }
  return { _tag: "Http", descriptor: firstDescriptor + Math.max(0, named) }
}

/** What a program needs that takes over this process, before `make` takes it away. */
export const variables = (env: Env): Env =>
  Object.fromEntries(
    ["NOTIFY_SOCKET", "WATCHDOG_USEC", "WATCHDOG_PID"].flatMap((name) =>
      env[name] === undefined ? [] : [[name, env[name]]]
    )
  )

/** Whether something started this process that acts when it ends: a service manager, a container whose first process it is, or a
 * terminal. */
export const isWatching = (env: Env, { isTerminal, pid, ppid }: {
  readonly pid: number
  readonly ppid: number
  readonly isTerminal: boolean
}): boolean =>
  isTerminal || pid === 1 || ppid === 1 || env["NOTIFY_SOCKET"] !== undefined ||
  env["SYSTEMD_EXEC_PID"] === String(pid)

export interface Manager {
  /** Passes on `NAME=value` (sd_notify(3)). */
  readonly say: (state: string) => void
  /** The process is killed when it says nothing for so long. */
  readonly watchdogMs: number | undefined
}

/** Each line becomes a message. The shell ends with its input, and by no signal that ends the service. */
const relay = `trap "" TERM INT HUP
command -v systemd-notify >/dev/null || exit 127
while IFS= read -r state; do systemd-notify "$state"; done`

/** The service manager of this process, if it has one that listens. */
export const make = (env: Env, pid: number): Effect.Effect<Manager | undefined, never, Scope.Scope> =>
  Effect.gen(function*() {
    const socket = take(env, "NOTIFY_SOCKET")
    const [period, owner] = [take(env, "WATCHDOG_USEC"), take(env, "WATCHDOG_PID")]
    if (socket === undefined) return undefined
    const fork = Effect.runForkWith(yield* Effect.context<never>())
    const shell = yield* Effect.acquireRelease(
      Effect.sync(() => start({ ...env, NOTIFY_SOCKET: socket }, () => void fork(unheard))),
      (child) => Effect.sync(() => child.stdin?.end())
    )
    const watchdogMs = Number(period) / 1000
    return {
      say: (state) => void shell.stdin?.write(`${state.replaceAll("\n", " ")}\n`),
      watchdogMs: watchdogMs > 0 && (owner === undefined || Number(owner) === pid) ? watchdogMs : undefined
    }
  })

const unheard = Effect.logWarning("cannot notify the service manager: systemd-notify is missing or failed")

const start = (env: Env, onFailed: () => void): ChildProcess => {
  const child = spawn("/bin/sh", ["-c", relay], { env, stdio: ["pipe", "ignore", "ignore"], detached: true })
  child.stdin.on("error", () => {})
  child.on("error", onFailed).on("exit", (code) => code === 0 ? undefined : onFailed())
  return child
}

export interface Service {
  readonly isAlive: Effect.Effect<boolean>
  readonly status: string
}

/** Reports that the service is ready and then, for the watchdog, that it works, for as long as that is so. */
export const report = ({ say, watchdogMs }: Manager, service: Service): Effect.Effect<void> =>
  Effect.gen(function*() {
    say("READY=1")
    say(`STATUS=${service.status}`)
    if (watchdogMs === undefined) return
    const check = Effect.timeoutOrElse(service.isAlive, {
      duration: watchdogMs / 4,
      orElse: () => Effect.succeed(false)
    })
    while (true) {
      if (yield* check) say("WATCHDOG=1")
      yield* Effect.sleep(watchdogMs / 2)
    }
  })

const extendMs = 15_000

/** Reports that the service goes on with another program, for as long as that takes. */
export const reportChange = ({ say, watchdogMs = Infinity }: Manager, status: string): Effect.Effect<never> =>
  Effect.gen(function*() {
    say(`STATUS=${status}`)
    while (true) {
      say("WATCHDOG=1")
      yield* Effect.sleep(Math.min(extendMs, watchdogMs / 2))
    }
  })

/** Reports that the service ends, and asks for time as long as it does. */
export const reportEnd = ({ say, watchdogMs = Infinity }: Manager, status: string): Effect.Effect<never> =>
  Effect.gen(function*() {
    say("STOPPING=1")
    say(`STATUS=${status}`)
    while (true) {
      say("WATCHDOG=1")
      say(`EXTEND_TIMEOUT_USEC=${extendMs * 1000}`)
      yield* Effect.sleep(Math.min(extendMs / 3, watchdogMs / 2))
    }
  })

/** The status of the answer from `url`; 0 when there is none. */
export const probe = (url: string): Effect.Effect<number> =>
  Effect.callback((resume) => {
    const request = NodeHttp.get(url, { agent: false }, (response) => {
      response.resume()
      resume(Effect.succeed(response.statusCode ?? 0))
    })
    request.on("error", () => resume(Effect.succeed(0)))
    return Effect.sync(() => request.destroy())
  })
