/** Schemas and patches for the Kubernetes objects that an upgrade uses. PURE.
 *
 * Upgrades alternate between two Deployments, distinguished by the `turn` label. Each Deployment has an annotation that
 * lists its launches. A new pod claims a launch by writing its own name into that launch's entry. */
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"

const Texts = Schema.Record(Schema.String, Schema.String)
const Labels = Schema.optionalKey(Texts)

const Metadata = Schema.Struct({
  name: Schema.String,
  resourceVersion: Schema.String,
  labels: Labels,
  annotations: Labels
})

const Container = Schema.Struct({
  name: Schema.String,
  image: Schema.String,
  args: Schema.optionalKey(Schema.Array(Schema.String)),
  command: Schema.optionalKey(Schema.Array(Schema.String)),
  env: Schema.optionalKey(Schema.Array(Schema.Struct({ name: Schema.String })))
})
type Container = typeof Container.Type
const Spec = Schema.Struct({ containers: Schema.Array(Container) })

export const Deployment = Schema.Struct({
  metadata: Metadata,
  spec: Schema.Struct({
    replicas: Schema.optionalKey(Schema.Finite),
    selector: Schema.Struct({ matchLabels: Labels }),
    template: Schema.Struct({ metadata: Schema.Struct({ labels: Labels, annotations: Labels }), spec: Spec })
  }),
  status: Schema.optionalKey(Schema.Struct({ replicas: Schema.optionalKey(Schema.Finite) }))
})
export type Deployment = typeof Deployment.Type

const Ended = Schema.optionalKey(Schema.Struct({
  terminated: Schema.optionalKey(Schema.Struct({
    exitCode: Schema.optionalKey(Schema.Finite),
    reason: Schema.optionalKey(Schema.String),
    message: Schema.optionalKey(Schema.String)
  })),
  waiting: Schema.optionalKey(Schema.Struct({
    reason: Schema.optionalKey(Schema.String),
    message: Schema.optionalKey(Schema.String)
  }))
}))

export const Pod = Schema.Struct({
  metadata: Schema.Struct({
    ...Metadata.fields,
    deletionTimestamp: Schema.optionalKey(Schema.String),
    ownerReferences: Schema.optionalKey(Schema.Array(Schema.Struct({ kind: Schema.String, name: Schema.String })))
  }),
  spec: Spec,
  status: Schema.optionalKey(Schema.Struct({
    conditions: Schema.optionalKey(Schema.Array(Schema.Struct({
      reason: Schema.optionalKey(Schema.String),
      message: Schema.optionalKey(Schema.String),
      lastTransitionTime: Schema.optionalKey(Schema.NullOr(Schema.String))
    }))),
    containerStatuses: Schema.optionalKey(Schema.Array(Schema.Struct({
      name: Schema.String,
      restartCount: Schema.optionalKey(Schema.Finite),
      state: Ended,
      lastState: Ended
    })))
  }))
})
export type Pod = typeof Pod.Type

export const Pods = Schema.Struct({ items: Schema.Array(Pod) })

/** A launch, as stored in the Deployment's annotation. */
export const Entry = Schema.Struct({
  id: Schema.String,
  replaces: Schema.String,
  name: Schema.String,
  installed: Schema.Struct({ version: Schema.String, entry: Schema.String }),
  /** The pod that claimed this launch. */
  pod: Schema.optionalKey(Schema.String)
})
export type Entry = typeof Entry.Type

const annotation = "shoal.launches"
const Entries = Schema.fromJsonString(Schema.Array(Entry))
const decode = Schema.decodeUnknownOption(Entries)

export const entriesOf = ({ metadata }: Deployment): ReadonlyArray<Entry> =>
  Option.getOrElse(decode(metadata.annotations?.[annotation]), () => [])

const annotated = (entries: ReadonlyArray<Entry>) => ({ [annotation]: JSON.stringify(entries) })

const suffix = "-next"

/** Returns the name of the other Deployment in the pair. */
export const other = (name: string): string => isNext(name) ? name.slice(0, -suffix.length) : `${name}${suffix}`

/** Whether this is the Deployment that Shoal creates, rather than the operator's original. */
export const isNext = (name: string): boolean => name.endsWith(suffix)

/** Derives the Deployment's name from the pod's ReplicaSet, which is named `DEPLOYMENT-HASH`. */
export const deploymentOf = ({ metadata }: Pod): string | undefined => {
  const set = metadata.ownerReferences?.find(({ kind }) => kind === "ReplicaSet")?.name
  const hash = `-${metadata.labels?.["pod-template-hash"]}`
  return set?.endsWith(hash) === true ? set.slice(0, -hash.length) : undefined
}

const turn = "turn"

/** Whether the selector and pod template have matching `turn` labels. */
export const hasTurnLabel = ({ spec }: Deployment): boolean =>
  spec.selector.matchLabels?.[turn] !== undefined &&
  spec.selector.matchLabels[turn] === spec.template.metadata.labels?.[turn]

/** The pod annotation that names the node's container. */
export const containerAnnotation = "shoal.container"

/** Heuristics for finding the container that runs Shoal, most reliable first. No single heuristic is enough, because a
 * sidecar may match too. For example, `kubectl set env` sets variables in every container. */
const signs: ReadonlyArray<(container: Container) => boolean> = [
  ({ env = [] }) => env.some(({ name }) => name === variable.name),
  ({ name }) => name === "shoal",
  ({ image }) => /(?:^|\/)shoal(?:[:@][^/]*)?$/.test(image),
  ({ env = [] }) => env.some(({ name }) => name.startsWith("SHOAL_") && !/^SHOAL_(?:SERVER|KEY|TOKEN)/.test(name)),
  ({ args = [], command = [] }) => /^up(?: |$)|\bshoal(?:\.js)? up\b/.test([...command, ...args].join(" ")),
  ({ name }) => name === "node",
  ({ env = [] }) => env.some(({ name }) => name.startsWith("SHOAL_KEY"))
]

/** Returns the container that runs Shoal, or undefined if it cannot be identified. Searches the pod template, which
 * does not include injected sidecars. */
export const nodeOf = ({ spec: { template: { metadata, spec } } }: Deployment): Container | undefined => {
  const named = metadata.annotations?.[containerAnnotation]
  if (named !== undefined) return spec.containers.find(({ name }) => name === named)
  const candidates = signs.reduce((left, sign) => left.some(sign) ? left.filter(sign) : left, spec.containers)
  return candidates.length === 1 ? candidates[0] : undefined
}

/** Returns the image of the pod's Shoal container. */
export const imageOf = (pod: Pod, deployment: Deployment): string | undefined =>
  pod.spec.containers.find(({ name }) => name === nodeOf(deployment)?.name)?.image

/** The environment variable that makes a new pod claim a launch. */
export const variable = { name: "SHOAL_LAUNCH", value: "kubernetes" }

const withoutLaunch = (env: ReadonlyArray<{ readonly name: string }> = []) =>
  env.filter(({ name }) => name !== variable.name)

/** Copies the pod template of `own` with a new image and `turn` label. */
const templateOf = (own: Deployment, name: string, image: string) => {
  const { spec } = own
  const { metadata, spec: pod } = spec.template
  const node = nodeOf(own)
  return {
    ...spec.template,
    metadata: { ...metadata, labels: { ...metadata.labels, [turn]: name } },
    spec: {
      ...pod,
      containers: pod.containers.map((one) =>
        one === node
          ? {
            ...one,
            image,
            env: [...withoutLaunch(one.env), variable],
            terminationMessagePolicy: "FallbackToLogsOnError"
          }
          : one
      )
    }
  }
}

/** Builds the second Deployment with one replica. */
export const create = (own: Deployment, image: string, entry: Entry) => {
  const name = other(own.metadata.name)
  const { selector, template: _, ...spec } = own.spec
  return {
    apiVersion: "apps/v1",
    kind: "Deployment",
    metadata: { name, labels: own.metadata.labels ?? {}, annotations: annotated([entry]) },
    spec: {
      ...spec,
      replicas: 1,
      selector: { ...selector, matchLabels: { ...selector.matchLabels, [turn]: name } },
      template: templateOf(own, name, image)
    }
  }
}

/** Builds a patch that reuses an empty Deployment for a new release. */
export const refill = (empty: Deployment, own: Deployment, image: string, entry: Entry) => ({
  metadata: { resourceVersion: empty.metadata.resourceVersion, annotations: annotated([entry]) },
  spec: { replicas: 1, template: templateOf(own, empty.spec.selector.matchLabels?.[turn] ?? "", image) }
})

/** Builds a patch that adjusts the replica count and sets the launches. The server rejects it if the Deployment has
 * changed. */
export const scale = ({ metadata, spec }: Deployment, by: number, entries: ReadonlyArray<Entry>) => ({
  metadata: { resourceVersion: metadata.resourceVersion, annotations: annotated(entries) },
  ...(by === 0 ? {} : { spec: { replicas: Math.max(0, (spec.replicas ?? 1) + by) } })
})

/** A patch that marks a pod to be terminated first on scale-down. */
export const deleteFirstPatch = { metadata: { annotations: { "controller.kubernetes.io/pod-deletion-cost": "-1000" } } }

/** The `waiting.reason` values that indicate a container is unlikely to start without intervention. */
const stuck = /^(?:ErrImage|ImagePull|InvalidImage|CreateContainer|RunContainer|CrashLoop)/

/** How long a pod may remain unschedulable. This gives an autoscaler time to add a machine. It is shorter than the
 * launch timeout, so the launch fails with the scheduler's explanation instead of a generic timeout. */
const scheduleWithinMs = 240_000
const decodeTime = Schema.decodeUnknownOption(Schema.DateFromString)

const lastLine = (message = ""): string =>
  message.trim().split("\n").at(-1)?.replace(/\p{Cc}/gu, " ").slice(0, 200) ?? ""

/** Returns the reason that the pod's Shoal container has stopped or cannot start, or undefined if there is no
 * problem. Sidecars are ignored. */
export const problemOf = ({ metadata, status }: Pod, deployment: Deployment, now: number): string | undefined => {
  if (metadata.deletionTimestamp !== undefined) return "its pod is terminating"
  const pending = status?.conditions?.find(({ reason }) => reason === "Unschedulable")
  const since = decodeTime(pending?.lastTransitionTime)
  if (Option.exists(since, (time) => now - time.getTime() >= scheduleWithinMs)) {
    return `Unschedulable: ${lastLine(pending?.message)}`
  }
  const { lastState, restartCount = 0, state } =
    status?.containerStatuses?.find(({ name }) => name === nodeOf(deployment)?.name) ?? {}
  const ended = state?.terminated ?? (restartCount > 0 ? lastState?.terminated : undefined)
  if (ended !== undefined) {
    return `exit ${ended.exitCode ?? "unknown"}: ${lastLine(ended.message) || ended.reason || "no output"}`
  }
  const { message, reason = "" } = state?.waiting ?? {}
  return stuck.test(reason) ? `${reason}: ${lastLine(message)}` : undefined
}
