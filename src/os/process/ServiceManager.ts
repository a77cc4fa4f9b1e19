/** Integrates with systemd: socket activation, status notifications and the watchdog.
 *
 * Notifications are Unix datagrams, which Node.js cannot send. Spawning `systemd-notify` for each one would stall
 * gossip (see `hooks/Starter`), so a long-lived shell runs `systemd-notify` on the node's behalf. */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import { type ChildProcess, spawn } from "node:child_process"
import type process from "node:process"
import * as HttpProbe from "../net/HttpProbe.ts"

type Env = typeof process.env

/** The first inherited file descriptor; see sd_listen_fds(3). */
const firstDescriptor = 3

const take = (env: Env, name: string): string | undefined => {
  const value = env[name]
  Reflect.deleteProperty(env, name) // child processes must not inherit it
  return value === "" ? undefined : value
}

/** The file descriptors of a node's client-facing listening sockets. */
export interface Sockets {
  readonly http?: number | undefined
  readonly public?: number | undefined
  readonly publicTls?: number | undefined
}

/** `Foreign` means that the sockets were meant for another process, such as a wrapper shell. `Unclear` means that
 * several sockets were passed and the HTTP socket cannot be identified. */
export type Activation =
  | { readonly _tag: "None" }
  | { readonly _tag: "Found"; readonly sockets: Sockets }
  | { readonly _tag: "Foreign"; readonly owner: string }
  | { readonly _tag: "Unclear"; readonly message: string }

/** Finds the sockets passed by socket activation. A socket named `public` or `public-tls` is assigned to the listener
 * of that name, but only if the listener is configured. */
export const sockets = (
  env: Env,
  pid: number,
  configured: { readonly public?: unknown; readonly publicTls?: unknown } = {}
): Activation => {
  const [count, names = "", owner = ""] = ["LISTEN_FDS", "LISTEN_FDNAMES", "LISTEN_PID"].map((name) => take(env, name))
  if (count === undefined || count === "0") return { _tag: "None" }
  if (Number(owner) !== pid) return { _tag: "Foreign", owner }
  const all = names.split(":")
  const find = (name: string) => all.flatMap((each, at) => each === name ? [firstDescriptor + at] : [])
  const plain = configured.public === undefined ? [] : find("public")
  const tls = configured.publicTls === undefined ? [] : find("public-tls")
  const others = Array.from({ length: Number(count) }, (_, at) => firstDescriptor + at)
    .filter((descriptor) => !plain.includes(descriptor) && !tls.includes(descriptor))
  const http = all.includes("http") ? find("http") : others
  if ([http, plain, tls].every(({ length }) => length <= 1)) {
    return { _tag: "Found", sockets: { http: http[0], public: plain[0], publicTls: tls[0] } }
  }
  const remedy = new Set(http.map((descriptor) => all[descriptor - firstDescriptor])).size > 1
    ? "mark the HTTP socket with FileDescriptorName=http"
    : "keep a single ListenStream= line in the socket unit (ListenStream=8080 covers both IPv4 and IPv6)"
  return {
    _tag: "Unclear",
    message: `the node inherited ${count} sockets but can use only one per listener; ${remedy}`
  }
}

/** Returns the variables to preserve across a re-exec. Call this before `make`, which removes them from the
 * environment. */
export const variables = (env: Env): Env =>
  Object.fromEntries(
    ["NOTIFY_SOCKET", "WATCHDOG_USEC", "WATCHDOG_PID"].flatMap((name) =>
      env[name] === undefined ? [] : [[name, env[name]]]
    )
  )

export interface Manager {
  /** Sends a `NAME=value` notification; see sd_notify(3). */
  readonly say: (state: string) => void
  /** The service manager kills the process after this long without a watchdog ping. */
  readonly watchdogMs: number | undefined
}

/** Sends each input line as a notification. The shell ignores shutdown signals and exits when its stdin closes. */
const relay = `trap "" TERM INT HUP
command -v systemd-notify >/dev/null || exit 127
while IFS= read -r state; do systemd-notify "$state"; done`

/** Connects to the service manager. Returns undefined if NOTIFY_SOCKET is not set. */
export const make = (env: Env, pid: number): Effect.Effect<Manager | undefined, never, Scope.Scope> =>
  Effect.gen(function*() {
    const socket = take(env, "NOTIFY_SOCKET")
    const period = take(env, "WATCHDOG_USEC")
    const owner = take(env, "WATCHDOG_PID")
    if (socket === undefined) return undefined
    const fork = Effect.runForkWith(yield* Effect.context<never>())
    const shell = yield* Effect.acquireRelease(
      Effect.sync(() => start({ ...env, NOTIFY_SOCKET: socket }, () => void fork(warnNotifyFailed))),
      (child) => Effect.sync(() => child.stdin?.end())
    )
    const watchdogMs = Number(period) / 1000
    return {
      say: (state) => void shell.stdin?.write(`${state.replaceAll("\n", " ")}\n`),
      watchdogMs: watchdogMs > 0 && (owner === undefined || Number(owner) === pid) ? watchdogMs : undefined
    }
  })

const warnNotifyFailed = Effect.logWarning("cannot notify the service manager: systemd-notify is missing or failed")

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

/** Reports readiness, then pings the watchdog while the service is healthy. */
export const report = ({ say, watchdogMs }: Manager, service: Service): Effect.Effect<void> =>
  Effect.gen(function*() {
    say(`STATUS=${service.status}`)
    say("READY=1")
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

/** Reports an upgrade in progress and pings the watchdog until interrupted. */
export const reportUpgrading = ({ say, watchdogMs = Infinity }: Manager, status: string): Effect.Effect<never> =>
  Effect.gen(function*() {
    say(`STATUS=${status}`)
    while (true) {
      say("WATCHDOG=1")
      yield* Effect.sleep(Math.min(extendMs, watchdogMs / 2))
    }
  })

/** Reports that the service is stopping, and keeps extending the stop timeout until interrupted. */
export const reportStopping = ({ say, watchdogMs = Infinity }: Manager, status: string): Effect.Effect<never> =>
  Effect.gen(function*() {
    say("STOPPING=1")
    say(`STATUS=${status}`)
    while (true) {
      say("WATCHDOG=1")
      say(`EXTEND_TIMEOUT_USEC=${extendMs * 1000}`)
      yield* Effect.sleep(Math.min(extendMs / 3, watchdogMs / 2))
    }
  })

/** Returns the HTTP status of `url`, or 0 if the request fails. */
export const probe = (url: string): Effect.Effect<number> => Effect.map(HttpProbe.get(url), ({ status }) => status)
