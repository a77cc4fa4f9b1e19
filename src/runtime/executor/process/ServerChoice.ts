/** Decides which of a Node.js app's servers and exports receives its calls.
 *
 * The server on `PORT` wins, even if it starts listening later than the others. Versions whose launch has neither
 * `script` nor `readsPort` keep the first candidate that they offer. */
import process from "node:process"
import { setTimeout as sleep } from "node:timers/promises"
import type { Launch } from "../../../contract/Launch.ts"
import { warningPrefix } from "../../../contract/protocol/LogLines.ts"
import * as CpuWait from "../../../os/process/CpuWait.ts"
import * as Bundles from "../../../platform/stored/Bundles.ts"
import type * as Control from "../channel/Control.ts"
import * as AbortSignals from "../guest/AbortSignals.ts"
import type { Handler } from "../guest/Handler.ts"
import * as HandlerDetection from "../guest/HandlerDetection.ts"
import * as ListenInterceptor from "../guest/ListenInterceptor.ts"
import * as Command from "./Command.ts"
import * as Ports from "./Ports.ts"

export interface Options extends Control.ProcessData {
  readonly launch: Launch
  readonly module: unknown
  readonly about: Control.StartHead
  /** Resolves when the app has no work left, which would make Node.js exit. Stops watching once `signal` is aborted. */
  readonly finished: (signal: AbortSignal) => Promise<void>
}

/** How long other candidates wait for an app that reads `PORT` to listen on it. */
const portWaitMs = 3000
const pollMs = 10

const warn = (text: string): void => console.warn(warningPrefix + text)

/** Once the deadline is near, postpones it by the time that the app has waited for a core. The earlier commands of a
 * start script are assumed to have waited in the same proportion. The node limits the total. */
const deadlineOf = ({ deadline, listenMs }: Options): number => {
  if (Date.now() < deadline - portWaitMs) return deadline
  const usage = CpuWait.makeMeter(() => CpuWait.threadsOf("self"))()
  const earlierMs = Math.max(0, performance.timeOrigin - (deadline - listenMs))
  return deadline + usage.waitedMs + earlierMs * CpuWait.shareOf(usage)
}

/** Gives the app time to listen on `PORT`, unless it has no pending work that could lead to that. */
const awaitPort = async (options: Options): Promise<void> => {
  const { launch, port } = options
  if (launch.readsPort !== true) return
  const until = Math.min(Date.now() + portWaitMs, deadlineOf(options))
  for (let idlePolls = 0; idlePolls < 3 && Date.now() < until && !ListenInterceptor.hasAssigned();) {
    await Promise.race([sleep(pollMs), ListenInterceptor.opened])
    await new Promise((resolve) => setImmediate(resolve))
    // The pipes and the immediate are Shoal's own.
    idlePolls = process.getActiveResourcesInfo().every((name) => /^(?:PipeWrap|Immediate)$/.test(name))
      ? idlePolls + 1
      : 0
    if (!ListenInterceptor.hasAssigned() && await Ports.findOpen(port) !== undefined) return
  }
}

const proxyTo = async (host: string | undefined, { isSandboxed, port }: Options): Promise<Handler | undefined> => {
  if (host === undefined || ListenInterceptor.hasAssigned()) return undefined
  if (isSandboxed) await (await import("./PortOwner.ts")).verify(port)
  Ports.checkProtocol(host, port, warn)
  ListenInterceptor.release() // The process behind the port may depend on this one's servers.
  return (await import("../adapters/Proxy.ts")).make({ host, port })
}

/** Returns a proxy if the port belongs to a child process, a native add-on or a raw TCP server. */
const preferPort = async (options: Options): Promise<Handler | undefined> => {
  if (options.launch.readsPort !== true || options.launch.imports === true) return undefined
  await awaitPort(options)
  return ListenInterceptor.hasAssigned() ? undefined : proxyTo(await Ports.findOpen(options.port), options)
}

const findHandler = async (options: Options): Promise<Handler> => {
  const { about, launch, listenMs, module, port } = options
  const early = await preferPort(options)
  if (early !== undefined) return early
  const exported = ListenInterceptor.hasAssigned() && launch.imports !== true
    ? undefined
    : await HandlerDetection.detect(module, about)
  if (exported !== undefined) {
    // Installing this loads the Fetch API, which slows startup. Servers that listen on PORT therefore skip it.
    AbortSignals.install()
    return exported
  }
  if (!ListenInterceptor.hasAssigned() && await HandlerDetection.detectScheduled(module) !== undefined) {
    return HandlerDetection.awaitServer(about)
  }
  const found = new AbortController()
  const waits = [Ports.waitUntilOpen(port, found.signal)]
  if (!Bundles.usesFirstServer(launch)) waits.push(options.finished(found.signal).then(() => undefined))
  let host: string | undefined
  let deadline: number
  do {
    deadline = deadlineOf(options)
    host = await Promise.race([ListenInterceptor.wait(Math.max(1, deadline - Date.now())), ...waits])
  } while (Date.now() >= deadline - pollMs && Date.now() < deadlineOf(options) - pollMs)
  found.abort()
  const handler = await preferPort(options) ?? await HandlerDetection.detect(undefined, about) ??
    await proxyTo(host, options)
  if (handler !== undefined) return handler
  // The app has already printed its reason, so let it exit as it would under Node.js.
  if (Number(process.exitCode ?? 0) !== 0 && Date.now() < deadline) process.exit()
  const explanation = await HandlerDetection.explain(module)
  if (Date.now() < deadline - pollMs) {
    throw new HandlerDetection.Finished(`it finished without listening on process.env.PORT, and ${explanation}`)
  }
  throw new HandlerDetection.NoHandler(
    `it did not listen on process.env.PORT within ${Math.round(listenMs / 1000)} s, and ${explanation} ` +
      Command.slowStartRemedy
  )
}

/** Describes the servers that receive no calls, if there are any. */
const describeUnused = (): string | undefined => {
  const ports = [...new Set(ListenInterceptor.fixedPorts())]
  const remedy = "Listen on process.env.PORT with the public server only"
  if (ListenInterceptor.hasAssigned()) {
    return ports.length === 0
      ? undefined
      : `calls go to the server on PORT, and port ${ports.join(" and ")} is not opened. ${remedy}`
  }
  return ports.length < 2 ? undefined : `it is ambiguous which server is public, because the app listens on ports ` +
    `${ports.join(" and ")}. Calls go to port ${ports[0]}. ${remedy}, or deploy with --env PORT=NUMBER`
}

export const choose = async (options: Options): Promise<Handler> => {
  const { about, launch: { imports, script } } = options
  let handler = await findHandler(options)
  if (imports === true || Bundles.usesFirstServer(options.launch)) return handler
  let chosen = ListenInterceptor.hasAssigned() ? ListenInterceptor.first() : undefined
  let warning: string | undefined
  const revisit = async (): Promise<void> => {
    const unused = describeUnused()
    if (unused !== warning && unused !== undefined) warn(warning = unused)
    // A start script runs a server, which may wrap the exported app in a login check, for example.
    const server = ListenInterceptor.hasAssigned() || script !== undefined ? ListenInterceptor.first() : undefined
    if (server === undefined || server === chosen) return
    chosen = server
    handler = await HandlerDetection.detect(undefined, about) ?? handler
  }
  if (!ListenInterceptor.hasAssigned() && await Ports.findOpen(options.port) !== undefined) return handler
  ListenInterceptor.watch(() => void revisit())
  await revisit()
  return (call) => handler(call)
}
