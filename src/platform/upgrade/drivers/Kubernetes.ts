/** An upgrade driver that shifts replicas between two Kubernetes Deployments.
 *
 * Updates use optimistic concurrency and are retried on conflict. Services select the pods of both Deployments by
 * their shared labels. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schedule from "effect/Schedule"
import * as Schema from "effect/Schema"
import * as Semaphore from "effect/Semaphore"
import * as Fs from "node:fs/promises"
import { hostname } from "node:os"
import * as Path from "node:path"
import type process from "node:process"
import { Infrastructure, InfrastructureError, type Launch, type LaunchStatus as Found } from "../Infrastructure.ts"
import * as ContainerApi from "./ContainerApi.ts"
import { refuse } from "./DriverError.ts"
import * as Objects from "./KubernetesObjects.ts"
import * as LaunchEnv from "./LaunchEnv.ts"
import type * as LaunchInfo from "./LaunchInfo.ts"

export interface PodContext {
  readonly server: ContainerApi.Server
  readonly namespace: string
  /** The name of this node's pod. */
  readonly pod: string
}

/** Backoff for update conflicts. */
const conflictBackoff = Schedule.exponential("50 millis").pipe(Schedule.jittered, Schedule.upTo({ times: 8 }))
/** How long a leaving pod waits to be terminated. If it is still running after that, Kubernetes may have terminated a
 * different pod, so this node scales the Deployment down again. */
const terminationTimeout = "60 seconds"

const folder = "/var/run/secrets/kubernetes.io/serviceaccount"

/** Reads the in-cluster API configuration from the pod's environment and service account. */
export const loadInCluster = (env: typeof process.env): Effect.Effect<PodContext, InfrastructureError> =>
  Effect.tryPromise({
    try: async () => {
      const text = (name: string) => Fs.readFile(Path.join(folder, name), "utf8")
      const options = {
        host: env["KUBERNETES_SERVICE_HOST"],
        port: env["KUBERNETES_SERVICE_PORT"],
        ca: await text("ca.crt")
      }
      const server: ContainerApi.Server = {
        name: "the Kubernetes API",
        remedy: "check that Shoal's pods are allowed to connect to the API server",
        options,
        isSecure: true,
        headers: async () => ({ authorization: `Bearer ${(await text("token")).trim()}` })
      }
      return { server, namespace: (await text("namespace")).trim(), pod: env["POD_NAME"] ?? hostname() }
    },
    catch: () =>
      new InfrastructureError({
        reason: "unsupported",
        message: "no Kubernetes service account found: add one to the pod, as in examples/kubernetes/releases.yaml"
      })
  })

/** Creates an API client that validates responses without decoding them, so that unknown fields are preserved. */
const client = ({ namespace, server }: PodContext) => {
  const request = ContainerApi.make(server)
  const pods = `/api/v1/namespaces/${namespace}/pods`
  const deployments = `/apis/apps/v1/namespaces/${namespace}/deployments`
  const read = <A>(schema: Schema.Schema<A>, response: ContainerApi.Response) =>
    Effect.filterOrFail(
      ContainerApi.read(server, Schema.Unknown, response),
      Schema.is(schema),
      () => ContainerApi.malformedError(server)
    )
  const patch = (path: string, body: unknown) =>
    request({ method: "PATCH", path, body, type: "application/merge-patch+json" })
  return {
    pod: (name: string) =>
      Effect.flatMap(request({ method: "GET", path: `${pods}/${name}` }), (response) => read(Objects.Pod, response)),
    podsOf: ({ spec }: Objects.Deployment) => {
      const labels = Object.entries(spec.selector.matchLabels ?? {}).map((pair) => pair.join("=")).join(",")
      const path = `${pods}?labelSelector=${encodeURIComponent(labels)}`
      return Effect.map(
        Effect.flatMap(request({ method: "GET", path }), (response) => read(Objects.Pods, response)),
        ({ items }) => items.toSorted((a, b) => a.metadata.name < b.metadata.name ? -1 : 1)
      )
    },
    markPod: (name: string) => patch(`${pods}/${name}`, Objects.deleteFirstPatch),
    /** Returns undefined if the Deployment does not exist. */
    deployment: (name: string) =>
      Effect.flatMap(
        request({ method: "GET", path: `${deployments}/${name}` }),
        (response) => response.status === 404 ? Effect.undefined : read(Objects.Deployment, response)
      ),
    create: (body: unknown) => request({ method: "POST", path: deployments, body }),
    change: (name: string, body: unknown) => patch(`${deployments}/${name}`, body),
    remove: ({ metadata: { name, resourceVersion } }: Objects.Deployment) =>
      request({
        method: "DELETE",
        path: `${deployments}/${name}`,
        body: { preconditions: { resourceVersion }, propagationPolicy: "Background" }
      })
  }
}

class Changed extends Schema.TaggedError<Changed>()("Changed", {}) {}

/** Checks the response to a write, mapping a 409 conflict to `Changed`. */
const checkWrite =
  ({ server }: PodContext) => (response: ContainerApi.Response): Effect.Effect<void, Changed | InfrastructureError> =>
    response.status === 409 ?
      Effect.fail(new Changed())
      : response.status >= 300 ?
      Effect.fail(ContainerApi.rejectedError(server, response))
      : Effect.void

const retryOnConflict = <A>(
  change: Effect.Effect<A, Changed | InfrastructureError>
): Effect.Effect<A, InfrastructureError> =>
  change.pipe(
    Effect.retry({ schedule: conflictBackoff, while: (error) => error._tag === "Changed" }),
    Effect.catchTag(
      "Changed",
      () => Effect.fail(refuse("cannot update Shoal's Deployments because another client keeps modifying them"))
    )
  )

const unknownContainer = ({ metadata }: Objects.Deployment): InfrastructureError =>
  refuse(
    `cannot determine which container in the Deployment ${metadata.name} runs Shoal: set the pod annotation ${Objects.containerAnnotation} to the container's name`
  )

const make = (own: LaunchEnv.Options, place: PodContext): Infrastructure["Service"] => {
  const api = client(place)
  const done = checkWrite(place)
  const { self, shrink } = parts(place)

  const launch = ({ id, installed, name, replaces }: Launch) =>
    retryOnConflict(Effect.gen(function*() {
      const { deployment, pod } = yield* self
      const ownImage = Objects.imageOf(pod, deployment) ?? (yield* unknownContainer(deployment))
      const image = yield* LaunchEnv.imageOf({ installed }, ownImage, "--infrastructure kubernetes")
      if (!Objects.hasTurnLabel(deployment)) {
        return yield* refuse(
          `the Deployment ${deployment.metadata.name} needs the label "turn" in its selector and pod template, as in examples/kubernetes/deployment.yaml`
        )
      }
      const next = yield* api.deployment(Objects.other(deployment.metadata.name))
      const both = next === undefined ? [deployment] : [deployment, next]
      if (both.some((one) => Objects.entriesOf(one).some((entry) => entry.id === id))) return
      const former = LaunchEnv.isFile(own.installed.entry) ? { ...own.installed, entry: ownImage } : own.installed
      const entry: Objects.Entry = { id, replaces, name, installed: former }
      const target = both.find((one) => Objects.nodeOf(one)?.image === image)
      if (target !== undefined && (target === deployment || (target.spec.replicas ?? 1) > 0)) {
        const change = Objects.scale(target, 1, [...Objects.entriesOf(target), entry])
        return yield* Effect.flatMap(api.change(target.metadata.name, change), done)
      }
      if (next === undefined) return yield* Effect.flatMap(api.create(Objects.create(deployment, image, entry)), done)
      if ((next.spec.replicas ?? 1) > 0) {
        return yield* refuse(
          `the Deployment ${next.metadata.name} still has pods running another release: scale that Deployment to 0 replicas`
        )
      }
      yield* Effect.flatMap(api.change(next.metadata.name, Objects.refill(next, deployment, image, entry)), done)
    }))

  const listIn = (deployment: Objects.Deployment) =>
    Effect.gen(function*() {
      const entries = Objects.entriesOf(deployment)
      if (entries.length === 0) return []
      const pods = yield* api.podsOf(deployment)
      const now = yield* Clock.currentTimeMillis
      const taken = new Set(entries.map(({ pod }) => pod))
      const free = pods.filter(({ metadata }) => !taken.has(metadata.name))
      return entries.map(({ id, pod: name }): Found => {
        const pod = name === undefined ? free.shift() : pods.find(({ metadata }) => metadata.name === name)
        if (pod === undefined) {
          return name === undefined
            ? { id, state: "running" }
            : { id, state: "ended", detail: "its pod no longer exists" }
        }
        const detail = Objects.problemOf(pod, deployment, now)
        return detail === undefined ? { id, state: "running" } : { id, state: "ended", detail }
      })
    })

  const deployments = Effect.gen(function*() {
    const { deployment } = yield* self
    const next = yield* api.deployment(Objects.other(deployment.metadata.name))
    return next === undefined ? [deployment] : [deployment, next]
  })

  const end = (id: string) =>
    retryOnConflict(Effect.gen(function*() {
      for (const deployment of yield* deployments) {
        const entry = Objects.entriesOf(deployment).find((one) => one.id === id)
        if (entry !== undefined) yield* shrink(deployment, entry.pod, id)
      }
    }))

  // Serializes `launch` and `end`, which modify the same Deployments.
  const lock = Semaphore.makeUnsafe(1)
  return LaunchEnv.infrastructure({
    name: "kubernetes",
    by: "master",
    launch,
    list: Effect.map(Effect.flatMap(deployments, Effect.forEach(listIn)), (all) => all.flat()),
    end: (id) => lock.withPermits(1)(end(id))
  }, lock)
}

const parts = (place: PodContext) => {
  const api = client(place)
  /** Fetches this node's pod and its Deployment. */
  const self = Effect.gen(function*() {
    const pod = yield* api.pod(place.pod)
    const name = Objects.deploymentOf(pod)
    const deployment = name === undefined ? undefined : yield* api.deployment(name)
    return deployment === undefined
      ? yield* refuse(`the pod ${place.pod} is not managed by a Deployment: use --infrastructure in-place`)
      : { pod, deployment }
  })
  /** Scales down by one, preferring to terminate `pod`. If this is the last pod of a Deployment that Shoal created,
   * deletes the Deployment instead. */
  const shrink = (deployment: Objects.Deployment, pod: string | undefined, id?: string) =>
    Effect.gen(function*() {
      const { name } = deployment.metadata
      if (pod !== undefined) yield* api.markPod(pod)
      const entries = Objects.entriesOf(deployment).filter((one) =>
        one.id !== id && (pod === undefined || one.pod !== pod)
      )
      const isLast = (deployment.spec.replicas ?? 1) <= 1 && Objects.isNext(name)
      const change = isLast ? api.remove(deployment) : api.change(name, Objects.scale(deployment, -1, entries))
      yield* Effect.flatMap(change, checkWrite(place))
    })
  return { self, shrink }
}

export const layer = (own: LaunchEnv.Options, place: PodContext): Layer.Layer<Infrastructure> =>
  Layer.sync(Infrastructure, () => make(own, place))

/** Terminates this node's pod by scaling down, because Kubernetes would restart a node that simply exited. */
export const end = (place: PodContext): Effect.Effect<never, InfrastructureError> => {
  const { self, shrink } = parts(place)
  const once = retryOnConflict(Effect.gen(function*() {
    const { deployment, pod } = yield* self
    const isSettled = (deployment.status?.replicas ?? 0) <= (deployment.spec.replicas ?? 1)
    if (pod.metadata.deletionTimestamp === undefined && isSettled) yield* shrink(deployment, place.pod)
  }))
  return Effect.forever(Effect.andThen(once, Effect.sleep(terminationTimeout)))
}

/** Assigns the Deployment's first unassigned launch to this pod. Returns undefined if there is no such launch, for
 * example when Kubernetes created this pod to replace a failed pod. */
export const claim = (place: PodContext): Effect.Effect<LaunchInfo.LaunchInfo | undefined, InfrastructureError> => {
  const api = client(place)
  const { self } = parts(place)
  return retryOnConflict(Effect.gen(function*() {
    const { deployment } = yield* self
    const entries = Objects.entriesOf(deployment)
    const entry = entries.find(({ pod }) => pod === place.pod) ?? entries.find(({ pod }) => pod === undefined)
    if (entry === undefined) return undefined
    const { pod, ...launched } = entry
    if (pod === undefined) {
      const all = entries.map((one) => one === entry ? { ...one, pod: place.pod } : one)
      yield* Effect.flatMap(api.change(deployment.metadata.name, Objects.scale(deployment, 0, all)), checkWrite(place))
    }
    return launched
  }))
}
