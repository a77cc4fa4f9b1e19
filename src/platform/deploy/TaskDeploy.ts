/** The steps of a deploy that run commands: the release command, and the check of background processes. */
import * as Effect from "effect/Effect"
import type * as Manifest from "../../contract/Manifest.ts"
import * as Tasks from "../../contract/options/Tasks.ts"
import type * as TaskLink from "../../contract/protocol/TaskLink.ts"
import { processMs } from "../../contract/Stability.ts"
import { ClusterManager } from "../../library/cluster/ClusterManager.ts"
import * as AdminError from "../api/AdminError.ts"
import { badRequest, unavailable } from "../api/AdminError.ts"
import * as ProgressStream from "../api/ProgressStream.ts"
import type * as Schemas from "../api/Schemas.ts"
import { Catalog, type Deployment } from "../catalog/Catalog.ts"
import type { Placer } from "../placement/Placer.ts"
import * as TaskPeers from "../placement/TaskPeers.ts"

type Service = Placer["Service"]

/** Runs a command, and streams its output to the client. */
export const execute = Effect.fnUntraced(
  function*({ runner }: Service, manifest: Manifest.Manifest, run: TaskLink.Invocation) {
    yield* Effect.mapError(
      (yield* Catalog).bundlePath(manifest.bundle),
      ({ detail }) => unavailable(`this node cannot run ${manifest.name}: ${detail}`)
    )
    const node = yield* runner.nodeOf(manifest)
    const id = run.input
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
  { domains = [], limits, options = {}, rollout }:
    & Omit<Deployment, "bundle">
    & Pick<typeof Schemas.Deploy.Type, "domains" | "rollout">
) {
  const calls = options.schedules?.find(({ command }) => command === undefined)
  const commands = options.schedules?.find(({ command }) => command !== undefined)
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

/** Runs a version's release command or export, if it has one. The release lock is held until the scope closes. */
export const release = Effect.fnUntraced(function*(placer: Service, manifest: Manifest.Manifest) {
  const { name, options } = manifest
  const declared = options?.release ?? options?.releaseExport
  if (declared === undefined) return

  const { timeoutMs = Tasks.defaultReleaseTimeoutMs } = declared
  const command = options?.release?.command
  const subject = command === undefined ? "the release export" : "the release command"
  const { self: node } = yield* (yield* ClusterManager).view
  yield* Effect.mapError(
    TaskPeers.lock({ claims: placer.tasks.claims, peers: placer.peers, self: node }, name),
    ({ node, reason }) =>
      reason === "silent"
        ? unavailable(`${node} is not responding, and may be running ${subject} of ${name}`)
        : AdminError.of(
          "deploy-in-progress",
          `another deploy of ${name} is in progress on ${node}; deploy again when it has finished`
        )
  )
  const step = `running ${subject} of ${name} on ${yield* placer.runner.nodeOf(manifest)}`
  yield* ProgressStream.step(command === undefined ? step : `${step}: ${command}`)
  const { code, kind, message } = yield* execute(placer, manifest, { command, timeoutMs, label: "release" })
  if (code === 0) return

  const setting = command === undefined ? `Set "release": { "timeoutMs": … } in function.json` : "Use --release-timeout"
  const hint = kind === "timeout" ? ` ${setting} to allow more time.` : ""
  return yield* AdminError.of("release-failed", `${subject} ${message}, so ${name} was not deployed.${hint}`)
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
