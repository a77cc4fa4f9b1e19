/** Runs a command in this process: provides the `Session`, handles signals, reports errors and exits.
 *
 * The exit code is 0 on success or graceful shutdown, 1 on failure and 2 on invalid usage. The first SIGINT,
 * SIGTERM or SIGHUP interrupts the command and lets its finalizers run. A second signal ends the process
 * immediately. Under npm, the command is also interrupted when the parent process exits. */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import type * as Exit from "effect/Exit"
import * as Formatter from "effect/Formatter"
import * as References from "effect/References"
import * as Schema from "effect/Schema"
import { homedir, hostname } from "node:os"
import manifest from "../../package.json" with { type: "json" }
import * as SystemError from "../os/SystemError.ts"
import * as LaunchInfo from "../platform/upgrade/drivers/LaunchInfo.ts"
import { CommandError, exitCode, render, toJson, UsageError } from "./Failure.ts"
import type { RunOptions } from "./parser/Cli.ts"
import * as UpArguments from "./parser/UpArguments.ts"
import { type BundlerModule, type NodeModule, Session } from "./Session.ts"

export interface Options {
  readonly args: ReadonlyArray<string>
  readonly entry: string
  readonly loadNode: (dataDir: string) => Promise<NodeModule>
  readonly loadBundler: () => Promise<BundlerModule>
}

/** npm and the terminal may both forward the same Ctrl-C, so two signals within this interval count as one. */
const sameSignalMillis = 250

export const run = (options: Options): void => {
  process.on("SIGUSR1", () => {}) // Log rotation tools send SIGUSR1, which by default starts Node's debugger.
  const state = { serving: false, signals: 0, firstAt: 0 }
  const launch = process.env[LaunchInfo.variable] // Read now, because the node unsets this variable.
  const interactive = process.stdout.isTTY
  const color = interactive && (process.env.NO_COLOR ?? "") === "" && process.env.TERM !== "dumb"
  const session: Session["Service"] = {
    version: manifest.version,
    pid: process.pid,
    entry: options.entry,
    env: process.env,
    forget: (variables, inArguments) =>
      Effect.sync(() => {
        for (const name of variables) Reflect.deleteProperty(process.env, name)
        if (inArguments) process.title = "shoal"
      }),
    hostname: hostname(),
    home: findHome(),
    terminal: {
      interactive,
      color,
      columns: () => process.stdout.columns ?? 80,
      rows: () => process.stdout.rows ?? 24
    },
    input: () => process.stdin,
    print: (text) => write(process.stdout, text),
    printError: (text) => write(process.stderr, text),
    loadNode: (dataDir) => Effect.promise(() => options.loadNode(dataDir)),
    loadBundler: Effect.promise(options.loadBundler),
    serving: Effect.sync(() => {
      state.serving = true
    }),
    abandon: Effect.sync(() => process.exit(1)),
    parentGone
  }
  /** A closed pipe (`shoal members | head -1`) is not an error: client commands exit quietly and nodes keep running. */
  const onBrokenPipe = (error: NodeJS.ErrnoException): void => {
    if (!state.serving && (error.code === "EPIPE" || error.code === "EIO")) process.exit(0)
  }
  process.stdout.on("error", onBrokenPipe)
  process.stderr.on("error", onBrokenPipe)
  const command = commandOf({
    args: options.args,
    version: manifest.version,
    color,
    width: interactive ? process.stdout.columns || undefined : undefined,
    print: session.print
  })
  const fiber = Effect.runFork(command.pipe(
    Effect.provideService(Session, session),
    Effect.provideService(References.LogToStderr, true)
  ))
  const keepAlive = Effect.runFork(Effect.forever(Effect.sleep("1 day"))) // A suspended fiber does not keep the process alive.
  const onSignal = () => {
    const now = performance.now()
    if (state.signals > 0 && now - state.firstAt < sameSignalMillis) return
    state.signals += 1
    state.firstAt = now
    if (state.signals > 1) exitNow("shoal: received a second signal; exiting immediately\n")
    fiber.interruptUnsafe()
  }
  for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"] as const) process.on(signal, onSignal)
  if (process.env["npm_lifecycle_event"] !== undefined) {
    // A service manager signals both this process and its parent. Do not count the parent's exit as a second signal.
    const left = Effect.sync(() => state.signals === 0 ? onSignal() : undefined)
    Effect.runFork(Effect.andThen(awaitParentExit(process.ppid), left))
  }
  fiber.addObserver((exit) => {
    keepAlive.interruptUnsafe()
    const { code, line } = conclude(exit, state)
    if (line !== "") LaunchInfo.saveExitReason(launch, line)
    Effect.runFork(Effect.gen(function*() {
      const end = options.args.indexOf("--")
      const isJson = options.args.slice(0, end < 0 ? undefined : end).includes("--json")
      if (line !== "" && isJson) yield* write(process.stdout, asJson(exit, options.args))
      if (line !== "") yield* write(process.stderr, `${line}\n`)
      return process.exit(code)
    }))
  })
}

/** Skips loading the full parser for a simple `shoal up`, so that nodes start faster. `_bundle` is private to
 * `TestFunctions`. */
const commandOf = (options: RunOptions) => {
  const [name, path] = options.args
  if (name === "_bundle" && path !== undefined) {
    return Effect.flatMap(Effect.promise(() => import("./commands/TestBundle.ts")), (command) => command.run(path))
  }

  const flags = UpArguments.read(options.args)
  return flags === undefined
    ? Effect.flatMap(Effect.promise(() => import("./Root.ts")), (root) => root.run(options))
    : Effect.flatMap(Effect.promise(() => import("./commands/Up.ts")), ({ up }) => up(flags))
}

/** `homedir` throws for users without a passwd entry, which are common in containers. */
const findHome = (): string | undefined => {
  try {
    return homedir() || undefined
  } catch {
    return undefined
  }
}

/** Maps a command's outcome to an exit code and a message for stderr. */
export const conclude = (
  exit: Exit.Exit<void, unknown>,
  state: { readonly serving: boolean; readonly signals: number }
): { readonly code: number; readonly line: string } => {
  if (exit._tag === "Success") return { code: 0, line: "" }
  const expected = findExpectedError(exit)
  if (expected !== undefined) return { code: exitCode(expected), line: render(expected) }
  const error = exit.cause.reasons.find(Cause.isFailReason)?.error
  if (error !== undefined && error instanceof Error) return { code: 1, line: `shoal: ${error.message}` }
  if (Cause.hasInterruptsOnly(exit.cause)) return { code: state.serving ? 0 : 1, line: "" }
  return { code: 1, line: `shoal: internal error; this is a bug in Shoal\n${Cause.pretty(exit.cause)}` }
}

/** Returns the user-facing error, or undefined if the command succeeded or failed unexpectedly. */
const findExpectedError = (exit: Exit.Exit<void, unknown>): UsageError | CommandError | undefined => {
  if (exit._tag === "Success") return undefined
  const error = exit.cause.reasons.find(Cause.isFailReason)?.error
  if (isExpected(error)) return error
  const lacksFiles = exit.cause.reasons.some((reason) =>
    Cause.isDieReason(reason) && /^E[MN]FILE$/.test(SystemError.codeOf(reason.defect) ?? "")
  )
  if (lacksFiles) return new CommandError({ message: SystemError.tooManyOpenFiles })
  const isCwdDeleted = exit.cause.reasons.some((reason) =>
    Cause.isDieReason(reason) && reason.defect instanceof Error && "syscall" in reason.defect
    && reason.defect.syscall === "uv_cwd"
  )
  return isCwdDeleted
    ? new CommandError({ message: "the working directory no longer exists; change to another directory" })
    : undefined
}

/** Commands whose --json output is one event per line. */
const streams = new Set(["up", "agent", "dev", "log", "logs", "run"])

/** Formats a failure for --json, unless the command has already printed it. */
const asJson = (exit: Exit.Exit<void, unknown>, args: ReadonlyArray<string>): string => {
  const error = findExpectedError(exit)
  if (error?._tag === "CommandError" && error.printed === true) return ""
  const fields = error !== undefined
    ? toJson(error)
    : { ...toJson(new CommandError({ message: "internal error; this is a bug in Shoal" })), reason: "internal" }
  const isStream = streams.has(args.find((arg) => !arg.startsWith("-")) ?? "")
  return `${Formatter.formatJson(isStream ? { event: "failed", ...fields } : fields, isStream ? {} : { space: 2 })}\n`
}

const isExpected = Schema.is(Schema.Union([UsageError, CommandError]))

const write = (stream: NodeJS.WriteStream, text: string | Uint8Array): Effect.Effect<void> =>
  Effect.callback((resume) => {
    stream.write(text, () => resume(Effect.void))
  })

const exitNow = (line: string): never => {
  process.stderr.write(line)
  return process.exit(1)
}

/** Waits for the parent to exit. npm runs commands in a shell, which exits on SIGTERM without forwarding the signal. */
const awaitParentExit = (parent: number): Effect.Effect<void> =>
  Effect.suspend(() => process.ppid === parent ? Effect.sleep("500 millis") : Effect.void).pipe(
    Effect.repeat({ until: () => process.ppid !== parent })
  )

const parentGone: Effect.Effect<void> = Effect.callback((resume) => {
  const done = () => resume(Effect.void)
  process.stdin.once("end", done).once("error", done).once("close", done).resume()
})
