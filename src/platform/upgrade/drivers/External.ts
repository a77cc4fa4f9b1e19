/** Selects the Docker, Kubernetes or command driver from the settings. */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import process from "node:process"
import type { Releases } from "../../config/NodeConfig.ts"
import { Infrastructure, type InfrastructureError } from "../Infrastructure.ts"
import * as ActiveRelease from "./ActiveRelease.ts"
import * as Command from "./Command.ts"
import * as Docker from "./Docker.ts"
import * as Kubernetes from "./Kubernetes.ts"
import * as Objects from "./KubernetesObjects.ts"
import type * as LaunchEnv from "./LaunchEnv.ts"
import * as LaunchInfo from "./LaunchInfo.ts"
import * as Processes from "./Processes.ts"

export interface External {
  readonly layer: Layer.Layer<Infrastructure>
  /** Stops this node through its orchestrator. If the node simply exited, the orchestrator would restart it. */
  readonly end?: Effect.Effect<void, InfrastructureError>
}

const dockerSocket = (): string =>
  /^unix:\/\/(\/.+)$/.exec(process.env["DOCKER_HOST"] ?? "")?.[1] ?? "/var/run/docker.sock"

/** A driver whose operations all fail with `error`. It lets the node start and serve calls even if the real driver
 * could not be set up. */
const failingLayer = (error: InfrastructureError): Layer.Layer<Infrastructure> => {
  const failed = Effect.fail(error)
  const { successor } = Processes
  return Layer.succeed(
    Infrastructure,
    { name: "none", by: "master", successor, launch: () => failed, list: failed, end: () => failed }
  )
}

/** Returns undefined for the drivers that run local processes. */
export const of = (
  kind: Releases["infrastructure"],
  own: LaunchEnv.Options & { readonly patienceMs: number }
): External | undefined => {
  if (kind === "docker") {
    const docker = Effect.map(Docker.ownContainer, (container) => ({ ...own, container, socket: dockerSocket() }))
    return { layer: Layer.unwrap(Effect.map(docker, Docker.layer)), end: Effect.flatMap(docker, Docker.end) }
  }
  if (kind === "kubernetes") {
    const here = Kubernetes.loadInCluster(process.env)
    const layer = Effect.match(here, { onFailure: failingLayer, onSuccess: (place) => Kubernetes.layer(own, place) })
    return { layer: Layer.unwrap(layer), end: Effect.flatMap(here, Kubernetes.end) }
  }
  const command = kind?.startsWith("command:") === true ? kind.slice("command:".length) : undefined
  return command === undefined ? undefined : { layer: Command.layer({ ...own, command }) }
}

/** Reads this node's launch information. A new pod gets the information from the Kubernetes API. A restarted pod
 * that has already completed its launch skips the request. */
export const readLaunchInfo = (
  env: typeof process.env,
  dataDir: string
): Effect.Effect<LaunchInfo.LaunchInfo | undefined, InfrastructureError> =>
  Effect.gen(function*() {
    const isPod = env[LaunchInfo.variable] === Objects.variable.value
    const info = LaunchInfo.take(env)
    if (!isPod) return info
    const served = yield* Effect.promise(() => ActiveRelease.read(dataDir))
    return served === undefined ? yield* Effect.flatMap(Kubernetes.loadInCluster(env), Kubernetes.claim) : undefined
  })
