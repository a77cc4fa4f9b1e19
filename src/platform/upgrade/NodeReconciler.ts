/** Executes the upgrade tasks that `NodeTasks` assigns to this node. */
import * as Clock from "effect/Clock"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as FiberMap from "effect/FiberMap"
import * as Schedule from "effect/Schedule"
import * as Background from "../../library/actor/Background.ts"
import { ClusterManager } from "../../library/cluster/ClusterManager.ts"
import * as Commands from "./Commands.ts"
import { Infrastructure, type InfrastructureError } from "./Infrastructure.ts"
import { LocalNode } from "./LocalNode.ts"
import * as NodeTasks from "./NodeTasks.ts"
import * as Release from "./Release.ts"
import { ReleaseSource, SourceError } from "./ReleaseSource.ts"
import type * as Upgrade from "./Upgrade.ts"
import type { UpgradeStore } from "./UpgradeStore.ts"
import * as Upkeep from "./Upkeep.ts"

const busyEvery = "200 millis"
const pollInterval = "1 second"
/** Exponential backoff that also honors the source's `Retry-After`, up to one minute. */
const fetchBackoff = Schedule.exponential("1 second").pipe(
  Schedule.setInputType<SourceError>(),
  Schedule.modifyDelay(({ duration, input }) =>
    Effect.succeed(Duration.max(duration, Duration.millis(Math.min(input.waitMs ?? 0, 60_000))))
  )
)

const isTransient = ({ reason }: SourceError): boolean => reason === "unreachable" || reason === "rate-limited"

/** Returns a function that installs a release locally, retrying transient errors. */
const makeInstaller = Effect.gen(function*() {
  const source = yield* ReleaseSource
  const own = yield* LocalNode
  return (release: Release.Release) => {
    if (Release.isInstalled(release)) {
      const { version } = own.installed.release
      return version === release.version ? Effect.succeed(own.installed) : Effect.fail(
        new SourceError({
          reason: "not-found",
          message: `release ${release.version} is not installed on this machine (found ${version})`
        })
      )
    }
    const install = Effect.suspend(() => source.install(release))
    // If the source cannot supply this version, use the copy that the operator installed on this machine.
    return own.installed.release.version === release.version
      ? Effect.orElseSucceed(install, () => own.installed)
      : Effect.retry(install, { schedule: fetchBackoff, times: 7, while: isTransient })
  }
})

const recordState = (store: UpgradeStore, id: string, state: Upgrade.Launch["state"], detail?: string) =>
  Effect.flatMap(
    Clock.currentTimeMillis,
    (at) =>
      store.update((record) =>
        NodeTasks.recordLaunchState(record, {
          id,
          state,
          at,
          ...(detail === undefined ? {} : { detail: detail.slice(0, 300) })
        })
      )
  )

/** Marks a launch as failed, retrying until the write succeeds. Otherwise, the launch would still look pending and
 * would be started again. */
const recordFailure = (store: UpgradeStore, id: string, detail: string): Effect.Effect<void> =>
  recordState(store, id, "failed", detail).pipe(
    Effect.retry({ schedule: Schedule.spaced(pollInterval), while: (error) => error !== "known" }),
    Effect.ignore
  )

/** Returns why a launched node exited, or undefined if it has not. */
const findExit = (infrastructure: Infrastructure["Service"], id: string) =>
  Effect.map(infrastructure.list, (launches): string | undefined => {
    const found = launches.find((one) => one.id === id)
    return found?.state === "ended" ? found.detail ?? "it exited with no output" : undefined
  })

/** Keeps a launch from timing out until this node exits, which waits for jobs of up to an hour. */
const reportDraining = (store: UpgradeStore, id: string): Effect.Effect<never> =>
  Effect.sleep("30 seconds").pipe(
    Effect.andThen(Clock.currentTimeMillis),
    Effect.flatMap((at) => store.update((record) => NodeTasks.recordDraining(record, { id, at }))),
    Effect.catch((error) =>
      error === "known"
        ? Effect.void
        : Effect.annotateLogs(Effect.logWarning("could not record that this node is still draining"), {
          cause: String(error)
        })
    ),
    Effect.forever
  )

/** Returns a function that launches a node and monitors it until it is serving or has failed. */
const makeLauncher = Effect.fnUntraced(function*(store: UpgradeStore) {
  const infrastructure = yield* Infrastructure
  const own = yield* LocalNode
  const fetch = yield* makeInstaller

  /** Checks a launch and returns whether monitoring can stop. */
  const follow = Effect.fnUntraced(function*({ id }: Upgrade.Launch) {
    const launch = (yield* store.read).upgrade?.launches.find((one) => one.id === id)
    if (launch === undefined || launch.state === "serving" || launch.state === "failed") return true
    const exit = yield* findExit(infrastructure, id)
    if (exit === undefined) return false
    yield* recordFailure(store, id, exit)
    return true
  })

  const start = Effect.fnUntraced(function*(launch: Upgrade.Launch, release: Release.Release) {
    const { id, name, replaces } = launch
    const isKnown = (yield* infrastructure.list).some((one) => one.id === id)
    if (!isKnown) {
      const installed = yield* fetch(release)
      yield* infrastructure.launch({ id, name, replaces, installed })
      if (name === own.name) {
        return yield* Effect.andThen(own.leave, Background.supervise("drain reports", reportDraining(store, id)))
      }
    }
    while (!(yield* Effect.orElseSucceed(follow(launch), () => false))) yield* Effect.sleep(pollInterval)
  })

  return (launch: Upgrade.Launch, release: Release.Release) =>
    Effect.catch(
      start(launch, release),
      (error: SourceError | InfrastructureError) => recordFailure(store, launch.id, error.message)
    )
})

export const start = Effect.fnUntraced(function*(store: UpgradeStore) {
  const cluster = yield* ClusterManager
  const infrastructure = yield* Infrastructure
  const { by, successor } = infrastructure
  const own = yield* LocalNode
  const launchNode = yield* makeLauncher(store)
  const cleanUp = yield* Upkeep.cleanup
  const started = yield* FiberMap.make<string>()
  const isInPlace = successor(own.name) === own.name
  let memory = NodeTasks.start(yield* Clock.currentTimeMillis)
  const ended = new Set<string>()
  let isEligible: boolean | undefined

  const end = (id: string) =>
    infrastructure.end(id).pipe(
      Effect.andThen(Effect.sync(() => ended.add(id))),
      Effect.catch(() => Effect.sleep(pollInterval))
    )

  /** Whether this node's replacement has exited, which the driver knows seconds before gossip tells the master. */
  const isReplacementLost = Effect.fnUntraced(function*(id: string) {
    const exit = yield* Effect.catch(findExit(infrastructure, id), ({ message }) => {
      const log = Effect.logWarning("could not confirm that this node's replacement is still running")
      return Effect.as(Effect.annotateLogs(log, { cause: message }), undefined)
    })
    if (exit !== undefined) yield* Effect.ignore(recordState(store, id, "failed", exit))
    return exit !== undefined
  })

  const execute = Effect.fnUntraced(function*(duty: NodeTasks.Task) {
    switch (duty._tag) {
      case "Launch":
        return yield* FiberMap.run(started, duty.launch.id, launchNode(duty.launch, duty.release), {
          onlyIfMissing: true
        })
      case "End":
        if (!ended.has(duty.id)) yield* FiberMap.run(started, `end ${duty.id}`, end(duty.id), { onlyIfMissing: true })
        return
      case "Ready":
        if (yield* own.isReady) yield* Effect.ignore(recordState(store, duty.id, "ready"))
        return
      case "Serve":
        yield* own.takeAddress
        memory = { ...memory, hasAddress: true }
        return yield* Effect.ignore(recordState(store, duty.id, "serving"))
      case "Leave":
        if (duty.replacedBy !== undefined && (yield* isReplacementLost(duty.replacedBy))) return
        yield* Effect.annotateLogs(Effect.logInfo("leaving the cluster as part of an upgrade"), { why: duty.why })
        return yield* Effect.andThen(own.leave, Effect.never)
    }
  })

  const reconcile = Effect.gen(function*() {
    const record = yield* store.read
    const { bootId, role } = yield* cluster.view
    const view: NodeTasks.Observation = { at: yield* Clock.currentTimeMillis, by, nodes: yield* store.nodes }
    const { launch, name, version } = own
    memory = NodeTasks.updateMemory(record, { ...memory, launch, version }, view)
    const state = { ...memory, name, run: bootId, version, launch, isInPlace, isMaster: role === "master" }
    const eligible = own.launch === undefined || NodeTasks.isEligible(record, state, view.at)
    if (own.launch !== undefined && eligible !== isEligible) {
      yield* own.setEligible(eligible)
      isEligible = eligible
    }
    for (const duty of NodeTasks.of(record, state, view)) yield* execute(duty)
    const isServing = own.launch === undefined || memory.hasAddress
    if (isServing) yield* cleanUp(record)
    return Commands.isRunning(record) || !isServing
  })
  const idle = yield* store.idleWait
  let hasBegun = false
  yield* Background.fork(
    "upgrade tasks",
    Effect.gen(function*() {
      if (!hasBegun) {
        hasBegun = true
        yield* Effect.ignore(store.refresh)
        yield* Upkeep.reportCrashLoop(store)
      }
      while (true) yield* (yield* reconcile) ? Effect.sleep(busyEvery) : idle()
    })
  )
})
