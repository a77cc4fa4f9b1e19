/** The admin routes that run a function's commands and restart it, and the steps of a deploy that run commands.
 *
 * A command runs on the node that has the function's volume, or else on the one that received the request. It ends with
 * the request. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Random from "effect/Random"
import * as Result from "effect/Result"
import * as Schedule from "effect/Schedule"
import { ClusterManager } from "../../library/cluster/ClusterManager.ts"
import * as FeatureLevel from "../../library/cluster/state/FeatureLevel.ts"
import * as Member from "../../library/swim/Member.ts"
import * as AdminError from "../api/AdminError.ts"
import { badRequest, unavailable } from "../api/AdminError.ts"
import type { Handlers, RouteRequest } from "../api/AdminRouter.ts"
import * as Permissions from "../api/Permissions.ts"
import * as ProgressStream from "../api/ProgressStream.ts"
import type * as Schemas from "../api/Schemas.ts"
import type * as TaskSchemas from "../api/TaskSchemas.ts"
import { Catalog, type Deployment, type FunctionRecord } from "../catalog/Catalog.ts"
import * as FeatureCheck from "../catalog/FeatureCheck.ts"
import type * as Manifest from "../functions/Manifest.ts"
import * as Tasks from "../functions/options/Tasks.ts"
import type * as TaskLink from "../functions/protocol/TaskLink.ts"
import { processMs } from "../functions/Stability.ts"
import * as Maintenance from "../placement/Maintenance.ts"
import type { Placer } from "../placement/Placer.ts"
import * as TaskPeers from "../placement/TaskPeers.ts"

type Service = Placer["Service"]

/** Covers the default time for connections to close and for processes to exit. */
const stopMarginMs = 45_000

const self = Effect.flatMap(ClusterManager, (cluster) => Effect.map(cluster.view, (view): string => view.self))

const execute = Effect.fnUntraced(
  function*({ runner }: Service, manifest: Manifest.Manifest, run: TaskLink.Invocation) {
    yield* Effect.mapError(
      (yield* Catalog).bundlePath(manifest.bundle),
      ({ detail }) => unavailable(`this node cannot run ${manifest.name}: ${detail}`)
    )
    const [node, id] = [yield* runner.nodeOf(manifest), run.input]
    const onStarted = id === undefined ? Effect.void : ProgressStream.report({ event: "input", node, id })
    const exit = yield* runner.run(
      { _tag: "Run", manifest, isStreamed: true, ...run },
      (event) => event._tag === "Output" ? ProgressStream.output(event) : onStarted
    )
    if (exit.warning !== undefined) yield* ProgressStream.step(`warning: ${exit.warning}`)
    return exit
  }
)

/** Rejects a deploy whose commands could not run. */
export const validate = Effect.fnUntraced(function*(
  { domains = [], limits, options = {}, rollout }: Deployment & Pick<typeof Schemas.Deploy.Type, "domains" | "rollout">
) {
  const [calls, commands] = [false, true].map((wanted) =>
    options.schedules?.find(({ command }) => (command !== undefined) === wanted)
  )
  const used = Object.keys(Tasks.fields).find((name) => name in options) ?? (commands && "command")
  if (used === undefined) return
  if (options.runtime !== "process") return yield* badRequest(`"${used}" requires a deploy with --runtime process`)
  if (options.web !== false) return
  if ((options.processes ?? commands) === undefined) {
    return yield* badRequest("an app without a web process needs a background one")
  }
  const needsWeb = { minInstances: limits?.minInstances, schedules: calls, domains: domains[0], rollout }
  const [conflict] = Object.entries(needsWeb).find(([, value]) => value !== undefined && value !== 0) ?? []
  if (conflict !== undefined) return yield* badRequest(`an app without a web process cannot use ${conflict}`)
})

/** Runs a version's release command, if it has one. The release lock is held until the scope closes. */
export const release = Effect.fnUntraced(function*(placer: Service, manifest: Manifest.Manifest) {
  const { name, options } = manifest
  if (options?.release === undefined) return
  const { command, timeoutMs = Tasks.defaultReleaseTimeoutMs } = options.release
  const node = yield* self
  yield* Effect.mapError(
    TaskPeers.lock({ claims: placer.tasks.claims, peers: placer.peers, self: node }, name),
    ({ node, reason }) =>
      reason === "silent"
        ? unavailable(`${node} is not responding, and may be running the release command of ${name}`)
        : AdminError.of(
          "deploy-in-progress",
          `another deploy of ${name} is in progress on ${node}; deploy again when it has finished`
        )
  )
  yield* ProgressStream.step(
    `running the release command of ${name} on ${yield* placer.runner.nodeOf(manifest)}: ${command}`
  )
  const { code, kind, message } = yield* execute(placer, manifest, { command, timeoutMs, label: "release" })
  if (code === 0) return
  const hint = kind === "timeout" ? " Use --release-timeout to allow more time." : ""
  return yield* AdminError.of("release-failed", `the release command ${message}, so ${name} was not deployed.${hint}`)
})

/** Checks that each of a version's background processes keeps running for `processMs`. */
export const checkProcesses = (placer: Service, manifest: Manifest.Manifest) =>
  Effect.forEach(
    Object.entries(manifest.options?.processes ?? {}).filter(([, { count }]) => count > 0 && processMs > 0),
    Effect.fnUntraced(function*([label, { command }]) {
      const seconds = processMs / 1000
      yield* ProgressStream.step(`checking that the background process ${label} keeps running for ${seconds} s`)
      const { kind, message } = yield* execute(placer, manifest, { command, label, timeoutMs: processMs })
      if (kind === "timeout") return
      const detail = `the background process ${label} ${message}, so ${manifest.name} was not deployed`
      return yield* AdminError.of("process-failed", detail)
    }),
    { concurrency: "unbounded", discard: true }
  )

/** Lists the copies of a function's background processes, if any of its versions has them. */
export const list = Effect.fnUntraced(function*({ peers, tasks }: Service, { name, versions }: FunctionRecord) {
  if (versions.every(({ manifest }) => manifest.options?.processes === undefined)) return {}
  const all = [{ id: yield* self, status: tasks.status(name) }, ...yield* peers.others(name)]
  return { processes: all.flatMap(({ id, status }) => status?.copies.map((copy) => ({ node: id, ...copy })) ?? []) }
})

const findLive = (name: string, feature: string, level = FeatureLevel.v2) =>
  Effect.flatMap(Catalog, (catalog) =>
    catalog.refresh.pipe(
      Effect.andThen(catalog.resolve(name, undefined)),
      Effect.tap(FeatureCheck.ensure(level, feature))
    ))

const run = Effect.fnUntraced(function*(placer: Service, request: RouteRequest<"functions.run">) {
  const { grant, params: { name }, payload: { command, hasInput, isTerminal, unmasked } } = request
  const manifest = yield* findLive(name, "running a command")
  // The command can read the version's secrets.
  yield* Permissions.require(grant, "secrets", Object.values(manifest.options?.secrets ?? {}))
  if (manifest.options?.runtime !== "process") {
    return yield* badRequest(`${name} has no directory to run a command in: deploy it with --runtime process`)
  }
  const { version } = manifest
  yield* Effect.annotateLogs(Effect.logInfo("running a one-off command"), {
    function: name,
    version,
    ...(grant && { token: grant.name })
  })
  yield* ProgressStream.step(`running on ${yield* placer.runner.nodeOf(manifest)} (${name} ${version.slice(0, 12)})`)
  const input = hasInput === true ? `${name}/${yield* Random.nextIntBetween(0, 2 ** 48)}` : undefined
  const { code, inputRead, isMasked, message } = yield* execute(placer, manifest, {
    command,
    input,
    isTerminal,
    unmasked
  })
  return {
    exitCode: code,
    message,
    ...(isMasked !== undefined && { masked: isMasked }),
    ...(inputRead !== undefined && { inputRead })
  }
})

/** Restarts a function on one node after another, and stops at the first failure. */
const restart = Effect.fnUntraced(function*({ peers }: Service, name: string) {
  yield* findLive(name, "restarting a function")
  const { members } = yield* (yield* ClusterManager).view
  const nodes: Array<typeof TaskSchemas.Restarted.Type["nodes"][number]> = []
  const silent: Array<string> = []
  yield* ProgressStream.step(`restarting ${name}`)
  for (const { id: node } of members.filter(({ meta, status }) => Member.isActive(status) && meta !== undefined)) {
    const result = yield* peers.restart(node, name)
    if (result === undefined) silent.push(node)
    const { error, instances = 0, processes = 0 } = result ?? {}
    if (instances + processes > 0) {
      nodes.push({ node, instances, processes })
      yield* ProgressStream.step(`${node} is done (instances: ${instances}, background processes: ${processes})`)
    }
    if (error === undefined) continue
    return yield* AdminError.of(
      "restart-failed",
      `the restart stopped on ${node}: ${error}; see \`shoal logs ${name}\``
    )
  }
  if (silent.length === 0) return { name, nodes }
  return yield* unavailable(`${silent.join(", ")} did not confirm the restart of ${name}`)
})

const write = Effect.fnUntraced(function*({ runner }: Service, { params, payload }: RouteRequest<"functions.input">) {
  const { base64: data, id: input, node } = payload
  if (!input.startsWith(`${params.name}/`)) return yield* badRequest("the input belongs to another function")
  const isOpen = yield* Effect.mapError(runner.write(node, { input, data }), () => unavailable(`cannot reach ${node}`))
  return { isOpen }
})

/** Stops a function if there is a `message` for its visitors, and otherwise starts it. */
export const setStopped = Effect.fnUntraced(function*(name: Manifest.FunctionName, message: string | null) {
  const catalog = yield* Catalog
  const current = Option.getOrUndefined(yield* catalog.value(Maintenance.kind, name))?.message ?? null
  if (current !== null || message !== null) {
    yield* catalog.update(Maintenance.kind, name, () => Result.succeed({ message }))
  }
})

const toggle = Effect.fnUntraced(function*(placer: Service, given: string, message: string | null) {
  const { limits, name, options } = yield* findLive(given, "stopping a function", FeatureLevel.v3)
  yield* setStopped(name, message)
  const silent = yield* (yield* Catalog).follow(name)
  if (silent.length > 0) return yield* unavailable(`${silent.join(", ")} did not confirm the change to ${name}`)
  if (message === null) return { name, stopped: false }
  const isRunning = Effect.gen(function*() {
    const copies = [placer.tasks.status(name), ...(yield* placer.peers.others(name)).map(({ status }) => status)]
    return copies.some((status) => (status?.copies.length ?? 0) > 0) ||
      (yield* placer.survey).some(({ pools }) => pools.some((pool) => pool.name === name))
  })
  yield* Effect.repeat(isRunning, { while: (running) => running, schedule: Schedule.spaced("200 millis") }).pipe(
    Effect.timeoutOrElse({
      duration: limits.timeoutMs + (options?.graceMs ?? 0) + (options?.connections?.drainMs ?? 0) + stopMarginMs,
      orElse: () => Effect.fail(unavailable(`${name} takes no new calls, but has not finished its work yet`))
    })
  )
  return { name, stopped: true }
})

const noExecutor = badRequest("this node does not run functions")

export const make = (placer: Service | undefined): Handlers<Catalog | ClusterManager> => ({
  "functions.restart": placer ? ({ params }) => restart(placer, params.name) : noExecutor,
  "functions.run": placer ? (request) => run(placer, request) : noExecutor,
  "functions.input": placer ? (request) => write(placer, request) : noExecutor,
  "functions.stop": placer
    ? ({ params, payload }) => toggle(placer, params.name, payload.message ?? Maintenance.defaultMessage)
    : noExecutor,
  "functions.resume": placer ? ({ params }) => toggle(placer, params.name, null) : noExecutor
})
