/** Makes `process` act for the running member: its variables, streams, listeners, uncaught errors and exit. */
import { readFileSync } from "node:fs"
import process from "node:process"
import { Writable } from "node:stream"
import { parseEnv } from "node:util"
import WorkerThreads from "node:worker_threads"
import * as FunctionScope from "../guest/FunctionScope.ts"
import { environmentOf } from "../guest/HandlerRuntime.ts"
import * as LogCapture from "../guest/LogCapture.ts"
import * as Uncaught from "../guest/Uncaught.ts"
import * as StackTraces from "../StackTraces.ts"
import * as Binding from "./Binding.ts"
import * as GroupedFunction from "./GroupedFunction.ts"
import * as Locks from "./Locks.ts"

const listenerMethods = ("on once off addListener removeListener prependListener prependOnceListener " +
  "removeAllListeners listeners rawListeners listenerCount").split(" ")

/** Replaces a method of `process` for members. `shared` calls the original. */
const override = (
  name: string,
  method: (member: GroupedFunction.GroupedFunction, values: ReadonlyArray<unknown>, shared: () => unknown) => unknown
): void =>
  GroupedFunction.patch(
    process,
    name,
    (member, _, values, original) => method(member, values, () => original.call(process, ...values))
  )

const separateEnvironment = (): void => {
  const shared = process.env
  const asText: ProxyHandler<NodeJS.ProcessEnv> = { set: (target, key, value) => Reflect.set(target, key, `${value}`) }
  const own = FunctionScope.local(() => {
    const start = GroupedFunction.current()?.start
    return { env: start === undefined ? shared : new Proxy({ ...shared, ...environmentOf(start) }, asText) }
  })
  Object.defineProperty(process, "env", {
    get: () => own().env,
    set: (env) => {
      own().env = env
    }
  })
  override("loadEnvFile", (_, [path]) => {
    const variables = parseEnv(readFileSync((path ?? ".env") as string, "utf8"))
    for (const [name, value] of Object.entries(variables)) process.env[name] ??= value
  })
  // A thread would otherwise copy the variables of the process.
  WorkerThreads.Worker = new Proxy(WorkerThreads.Worker, {
    construct: (Worker, [file, options], Target) => {
      const isShared = options?.env === WorkerThreads.SHARE_ENV
      if (isShared) GroupedFunction.current()?.leave("it shares its variables with a thread")
      Locks.noteUse("threads")
      const env = (isShared ? undefined : options?.env) ?? { ...process.env }
      return Reflect.construct(Worker, [file, { ...options, env }], Target)
    }
  })
}

const separateStreams = (): void => {
  for (const [name, descriptor] of [["stdout", 1], ["stderr", 2]] as const) {
    const shared = process[name]
    const get = FunctionScope.local((): Writable => {
      const member = GroupedFunction.current()
      if (member === undefined) return shared
      const write = Binding.bind(member, LogCapture.makeWrite(descriptor), undefined)
      return Object.assign(new Writable({ write: (_chunk, _encoding, done) => done() }), { write, fd: descriptor })
    })
    Object.defineProperty(process, name, { get })
    Object.defineProperty(console, `_${name}`, { get, set: () => {} })
  }
}

const separateListeners = (): void => {
  for (const name of listenerMethods) {
    GroupedFunction.patch(process, name, ({ events }, self, values) => {
      const result: unknown = Reflect.apply(Reflect.get(events, name), events, values)
      return result === events ? self : result
    })
  }
  override("emit", ({ events }, [event, ...values], shared) => {
    if (event === "uncaughtException" || event === "unhandledRejection") return shared()
    const isHandled = events.emit(event as string, ...values)
    return event === "warning" ? shared() : isHandled
  })
}

const separateExit = (): void => {
  const exit = (member: GroupedFunction.GroupedFunction, code: unknown): never =>
    member.exit(Math.trunc(Number(code)) || 0)
  for (const name of ["exit", "reallyExit"]) override(name, (member, [code]) => exit(member, code))
  override("abort", (member) => exit(member, 134))
  override("kill", (member, [pid, signal], shared) => {
    const isFatal = Number(pid) === process.pid && (signal === "SIGKILL" || signal === 9)
    return isFatal ? exit(member, 137) : shared()
  })
  override("chdir", () => {
    throw new TypeError("process.chdir() is not supported in a group, whose members share a working directory")
  })
}

export interface Options {
  /** Finds the member that a stack trace belongs to. */
  readonly findIn: (stack: string) => GroupedFunction.GroupedFunction | undefined
  /** Called for an uncaught exception that belongs to no member. */
  readonly onOrphan: (description: string) => void
}

type FatalHandler = (error: unknown, isFromPromise: boolean) => boolean

const routeErrors = ({ findIn, onOrphan }: Options): void => {
  /** The member whose error is being handled again, outside its scope. */
  let failed: GroupedFunction.GroupedFunction | undefined
  const route = (event: string, handle: typeof Uncaught.onException) => (error: unknown, detail: unknown): void => {
    const member = failed ?? GroupedFunction.current() ?? findIn(StackTraces.describe(error))
    if (member === undefined) return handle({ failStart: () => false, retire: onOrphan }, error)
    try {
      member.run(() => {
        const isHandled = member.events.listeners(event).some((listener) =>
          listener !== GroupedFunction.defaultListener
        )
        if (isHandled && failed === undefined) member.events.emit(event, error, detail)
        else handle(member, error)
      })
    } catch (next) {
      // The member's own patches may be what failed.
      FunctionScope.run(undefined, () => Uncaught.onException(member, next))
    }
  }
  process.on("uncaughtException", route("uncaughtException", Uncaught.onException))
  process.on("unhandledRejection", route("unhandledRejection", Uncaught.onRejection))
  // Node.js ends the process if this handler throws, and it runs a member's monitors and its wrapper of `process.emit`.
  const handleFatal: FatalHandler = Reflect.get(process, "_fatalException")
  const survive: FatalHandler = (error, isFromPromise) => {
    const member = GroupedFunction.current()
    const retry = (cause: unknown): boolean => {
      failed = member
      // An unhandled error sets this flag, which turns off `process.nextTick`.
      const isHandled = FunctionScope.run(
        undefined,
        () => Reflect.set(process, "_exiting", false) && handleFatal(cause, isFromPromise)
      )
      failed = undefined
      return isHandled
    }
    try {
      return handleFatal(error, isFromPromise) || retry(error)
    } catch (next) {
      return retry(new AggregateError([error, next], "the handling of an uncaught exception failed"))
    }
  }
  Object.defineProperty(process, "_fatalException", { value: survive, configurable: false })
}

export const install = (options: Options): void => {
  routeErrors(options)
  separateEnvironment()
  separateStreams()
  separateListeners()
  separateExit()
}
