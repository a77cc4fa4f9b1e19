/** Prepares a process to run the members of a group, and serves them.
 *
 * Invariants: F2 (a member has only a bounded effect on its neighbors). */
import { syncBuiltinESMExports } from "node:module"
import process from "node:process"
import { setFlagsFromString } from "node:v8"
import { Worker } from "node:worker_threads"
import type * as Control from "../channel/Control.ts"
import * as GroupControl from "../channel/GroupControl.ts"
import * as Bindings from "../guest/Bindings.ts"
import * as FetchClasses from "../guest/FetchClasses.ts"
import * as FunctionScope from "../guest/FunctionScope.ts"
import * as HandlerRuntime from "../guest/HandlerRuntime.ts"
import * as ListenInterceptor from "../guest/ListenInterceptor.ts"
import * as LogCapture from "../guest/LogCapture.ts"
import { post } from "../guest/MessagePipe.ts"
import { ChangeGuard } from "./ChangeGuard.ts"
import { Fence } from "./Fence.ts"
import * as GroupedFunction from "./GroupedFunction.ts"
import * as GroupedModule from "./GroupedModule.ts"
import * as GroupedProcess from "./GroupedProcess.ts"
import * as GroupedUrl from "./GroupedUrl.ts"
import { GroupServer } from "./GroupServer.ts"
import * as Locks from "./Locks.ts"
import { Marker } from "./Marker.ts"
import * as Ownership from "./Ownership.ts"
import * as Probe from "./Probe.ts"
import * as SharedObjects from "./SharedObjects.ts"
import * as Subscriptions from "./Subscriptions.ts"
import { ThreadPool } from "./ThreadPool.ts"
import type * as Watchdog from "./Watchdog.ts"

const report = (report: GroupControl.Report): void => post({ _tag: "Report", report })

const retire = (cause: string): void => post({ _tag: "Retired", cause })

const sendLine = (line: Control.Line): void => {
  const member = GroupedFunction.current()
  // The rest of an abandoned load would only report errors that the function does not have alone.
  if (member?.isLeaving === true && member.isUnloaded) return
  post({ _tag: "Line", line: { ...line, member: member?.id ?? GroupControl.noMember } })
}

const startWatchdog = (workerData: Watchdog.Data, probe: Probe.Probe): void => {
  Object.defineProperty(globalThis, Symbol.for(Probe.key), { value: probe })
  const resourceLimits = { maxYoungGenerationSizeMb: 3 }
  new Worker(new URL("../WatchdogMain.ts", import.meta.url), { workerData, execArgv: [], env: {}, resourceLimits })
    .on("message", (isMetering: boolean) => probe.meter(isMetering))
    .on("error", (error: unknown) => retire(`the watchdog failed: ${String(error)}`))
    .unref()
}

/** Resolves once the process is ready for its first member. */
export const start = async ({ path, ...boot }: Control.SandboxData, settings: GroupControl.Settings): Promise<void> => {
  const fence = new Fence()
  const marker = new Marker(path)
  const probe: Probe.Probe = new Probe.Probe(() => server.members.values())
  const guard = new ChangeGuard({
    replaceProcess: retire,
    warn: (text) => LogCapture.currentCall.exit(() => console.warn(text))
  })
  const server = new GroupServer({
    fence,
    guard,
    marker,
    report,
    onEnter: (member) => {
      probe.noteRunning()
      guard.enter(member)
      probe.enter(member)
      marker.update(member.id)
    },
    measure: (member, job) => probe.measure(member, job),
    onWeighed: (member) => probe.weigh(member),
    onResize: (mb) => probe.resize(mb),
    // The process leads its own group, which includes the members' child processes.
    onClose: () => setTimeout(() => process.kill(0, "SIGKILL"), HandlerRuntime.orphanMs)
  })
  startWatchdog({ ...settings, activity: probe.activity.buffer, fence: fence.buffer, probe: Probe.key }, probe)
  HandlerRuntime.install(boot, sendLine)
  // A module that loaded in a member's scope would belong to that member.
  await Promise.all([import("../adapters/Listener.ts"), import("../adapters/Typed.ts")])
  await GroupedModule.install()
  await HandlerRuntime.warm()
  ListenInterceptor.install()
  if (settings.markMs > 0) marker.follow(settings.markMs)
  Ownership.install({
    pool: new ThreadPool((member) => report({ _tag: "PoolBlocked", member, started: fence.close() })),
    onCallback: (member) => {
      probe.noteRunning()
      guard.enter(member)
    },
    onLingering: ({ start }) => retire(`an unloaded version of ${start.name} kept running`)
  })
  Subscriptions.install()
  Locks.install()
  Bindings.install()
  FetchClasses.exportWebSocket()
  GroupedProcess.install({
    findIn: (stack) => server.members.get(GroupedUrl.findId(stack) ?? GroupControl.noMember),
    onOrphan: retire
  })
  syncBuiltinESMExports()
  FunctionScope.protect()
  SharedObjects.install(guard)
  // V8's cache would keep every unloaded module, with its state. The flag is set last, because it also makes V8 reject the
  // compiled code of Node's built-in modules.
  setFlagsFromString("--no-compilation-cache")
  await server.connection.listen(path)
  post({ _tag: "Ready" })
}
