/** Runs a node in a dedicated process, with support for upgrades, socket activation and status reports to the
 * service manager. */
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Option from "effect/Option"
import * as Schedule from "effect/Schedule"
import * as Schema from "effect/Schema"
import process from "node:process"
import * as Background from "../library/actor/Background.ts"
import type * as Handler from "../library/hooks/Handler.ts"
import * as DirectoryLock from "../os/DirectoryLock.ts"
import * as InstalledPackage from "../os/InstalledPackage.ts"
import * as HttpProbe from "../os/net/HttpProbe.ts"
import * as ServiceManager from "../os/process/ServiceManager.ts"
import * as IdleHeap from "../os/v8/IdleHeap.ts"
import * as V8Flags from "../os/v8/V8Flags.ts"
import type { NodeConfig } from "../platform/config/NodeConfig.ts"
import type * as InPlace from "../platform/upgrade/drivers/InPlace.ts"
import * as LaunchInfo from "../platform/upgrade/drivers/LaunchInfo.ts"
import * as Reexec from "../platform/upgrade/drivers/Reexec.ts"
import type { GatewayThread } from "../runtime/gateway/GatewayThread.ts"
import * as Node from "./Node.ts"
import * as NodeShutdown from "./NodeShutdown.ts"
import * as IsolationChoice from "./storage/IsolationChoice.ts"
import type * as NodeUpgrades from "./upgrade/NodeUpgrades.ts"
import * as OldLauncher from "./upgrade/OldLauncher.ts"
import * as Resume from "./upgrade/Resume.ts"

const pollInterval = "50 millis"
const rejected =
  "its peers reject its cluster key; give it the current key with `shoal machine add` or `shoal service install`"

export type Run = (
  config: NodeConfig & { readonly handlers?: Handler.Settings; readonly program: NodeUpgrades.Program },
  onReady: (ready: Node.Ready) => void,
  onListening?: (ready: Node.Ready) => void
) => Effect.Effect<void, Node.NodeError>

export const run = (thread: GatewayThread): Run => (config, onReady, onListening) => {
  const successor: InPlace.Successor = {}
  const running = Effect.gen(function*() {
    const manages = ServiceManager.variables(process.env)
    const sockets = yield* inheritedSockets(config)
    const { program } = config
    if (config.releases !== undefined && config.release !== program.version) return yield* releaseFlagConflict(config)
    const launchInfo = yield* readLaunchInfo(config, sockets)
    const resumed: Resume.Resumed<typeof config> = launchInfo?.home === undefined
      ? yield* Resume.resume(config, { program, args: process.argv.slice(2), env: process.env, sockets })
      : { config, home: launchInfo.home }
    const launched = launchInfo?.id === resumed.launch ? undefined : launchInfo
    const home = {
      ...resumed.home,
      ...(launchInfo?.installed === undefined ? {} : { installed: launchInfo.installed })
    }
    InstalledPackage.setInstallation(home.installed.entry)
    const installed = launchInfo === undefined ? undefined : home.installed.version
    const isolationChoice = IsolationChoice.read(config, { homeDir: home.dataDir, installed })
    // A replacement node cannot become master until it has proved healthy.
    const role = launched === undefined ? resumed.config : {
      ...config,
      name: launched.name ?? config.name,
      eligible: false
    }
    const own = { ...role, isolation: isolationChoice.isolation }
    const releases = own.releases === undefined ? undefined : (yield* loadUpgrades).of(own, {
      program,
      home,
      launched,
      crashed: resumed.crashed,
      manager: manages,
      successor
    })
    const manager = yield* ServiceManager.make(process.env, process.pid)
    const fork = Effect.runForkWith(yield* Effect.context<never>())
    const scope = yield* Effect.scope
    const forkReport = (reports: Effect.Effect<unknown>) => void fork(Effect.forkIn(reports, scope))
    const begin = (ready: Node.Ready) => {
      onListening?.(ready)
      V8Flags.keep()
      IdleHeap.shrink()
      const watch = Effect.forkIn(resumed.onReady ?? Effect.void, scope)
      forkReport(reportWhenReady(ready, manager, Effect.map(watch, () => onReady(ready))))
    }
    const onLeaving = () => {
      if (manager === undefined) return
      const report = successor.next === undefined
        ? ServiceManager.reportStopping(manager, "leaving the cluster and draining in-flight calls")
        : ServiceManager.reportUpgrading(manager, "restarting with another release once in-flight calls have finished")
      forkReport(Effect.timeoutOption(report, NodeShutdown.maxMs))
    }
    if (launched !== undefined) yield* awaitUnlocked(own.dataDir)
    yield* Node.run(own, begin, {
      thread,
      handlers: config.handlers,
      sockets: { ...sockets, ...launched?.publicSockets },
      isStandby: launched?.publicSockets !== undefined,
      pageToken: home.pageToken,
      homeDir: home.dataDir,
      isolationChoice,
      onLeaving,
      isRestart: () => successor.next !== undefined,
      // Only a node that fails lets systemd close the public ports, so that visitors try another machine.
      onRejected: manager && (sockets.public ?? sockets.publicTls) !== undefined
        ? () => successor.failure = rejected
        : undefined,
      releases
    })
  })
  // A leaving node cannot be interrupted, so only another fiber can notice a signal.
  return Effect.forkChild(Effect.scoped(running), { startImmediately: true }).pipe(
    Effect.flatMap((node) =>
      Effect.onInterrupt(Fiber.join(node), () => Effect.andThen(cancelRestart(successor), Fiber.interrupt(node)))
    ),
    Effect.andThen(() => afterLeaving(successor))
  )
}

const cancelRestart = (successor: InPlace.Successor): Effect.Effect<void> => {
  if (successor.next === undefined) return Effect.void
  successor.next = undefined
  return Effect.logInfo("received a signal during an upgrade; stopping instead of restarting")
}

const afterLeaving = ({ failure, next }: InPlace.Successor): Effect.Effect<void, Node.NodeError> => {
  if (next !== undefined) return Effect.promise(next.begin)
  return failure === undefined ? Effect.void : Effect.fail(new Node.NodeError({ reason: "stopped", message: failure }))
}

const loadUpgrades = Effect.promise(() => import("./upgrade/NodeUpgrades.ts"))

/** Returns undefined if an operator started the node. */
const readLaunchInfo = Effect.fnUntraced(function*(config: NodeConfig, sockets: ServiceManager.Sockets) {
  const { env } = process
  const file = env[LaunchInfo.variable]
  if (file === undefined) return undefined

  const external = yield* Effect.promise(() => import("../platform/upgrade/drivers/External.ts"))
  const info = yield* Effect.mapError(
    external.readLaunchInfo(env, config.dataDir),
    ({ message }) => new Node.NodeError({ reason: "configuration", message })
  )
  if (info === undefined) return undefined

  yield* Effect.mapError(
    OldLauncher.decline(config, { info, file }, { env, sockets }),
    ({ message }) => new Node.NodeError({ reason: "stopped", message })
  )
  return info
})

/** Waits until the data directory is unlocked. During a rollback, the node that last used the directory may still be
 * finishing calls. No timeout is needed here, because the launch as a whole has a timeout. */
const awaitUnlocked = (folder: string): Effect.Effect<void> =>
  Effect.scoped(DirectoryLock.acquire(folder)).pipe(
    Effect.retry({ while: ({ pid }) => pid !== undefined, schedule: Schedule.spaced(pollInterval) }),
    Effect.ignore // the node reports other errors when it opens the directory
  )

const releaseFlagConflict = ({ release }: NodeConfig) =>
  new Node.NodeError({
    reason: "configuration",
    message:
      `--release ${release}: cannot be combined with --releases, because automatic upgrades require each node to advertise its Shoal version; to label this node, use --tag KEY=VALUE`
  })

const decodeRefusal = Schema.decodeOption(Schema.fromJsonString(Schema.Struct({ message: Schema.String })))

/** Logs what a slow node is waiting for, whenever that changes. */
const logDelay = Effect.fnUntraced(function*(url: string) {
  let last: string | undefined
  while (true) {
    const { body } = yield* Effect.delay(HttpProbe.get(url), "10 seconds")
    const cause = Option.getOrUndefined(decodeRefusal(body))?.message ?? last
    if (cause !== last) yield* Effect.annotateLogs(Effect.logWarning("the node is not ready yet"), { cause })
    last = cause
  }
})

/** Waits for `/readyz` to succeed, then notifies the caller and the service manager. */
const reportWhenReady = (
  { http, name }: Node.Ready,
  manager: ServiceManager.Manager | undefined,
  notify: Effect.Effect<void>
): Effect.Effect<void> => {
  const status = (path: string) => ServiceManager.probe(`http://${http}${path}`)
  const isReady = Effect.repeat(status("/readyz"), {
    until: (code) => code === 200,
    schedule: Schedule.spaced(pollInterval)
  })
  const report = manager === undefined ? Effect.void : ServiceManager.report(manager, {
    isAlive: Effect.map(status("/healthz"), (code) => code > 0),
    status: `${name} serves ${http}`
  })
  return Effect.raceFirst(isReady, logDelay(`http://${http}/readyz`)).pipe(
    Effect.andThen(notify),
    Effect.andThen(Background.supervise("service manager reports", report))
  )
}

const inheritedSockets = Effect.fnUntraced(function*(config: NodeConfig) {
  const kept = yield* Effect.promise(() => Reexec.take(process.env))
  if (kept !== undefined) return kept
  const sockets = ServiceManager.sockets(process.env, process.pid, config)
  switch (sockets._tag) {
    case "None":
      return {}
    case "Found":
      return sockets.sockets
    case "Foreign":
      yield* Effect.annotateLogs(
        Effect.logWarning(
          "ignoring sockets meant for another process; start shoal directly, without npx or a wrapper shell"
        ),
        { process: sockets.owner }
      )
      return {}
    case "Unclear":
      return yield* new Node.NodeError({ reason: "configuration", message: sockets.message })
  }
})
