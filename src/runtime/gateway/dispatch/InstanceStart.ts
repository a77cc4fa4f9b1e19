/** Starts one instance for an `InstancePool`: fetches its bundle and secrets, and makes room for it if necessary. */
import * as Clock from "../../../library/os/Clock.ts"
import type { Route } from "../../../platform/domains/DomainRecord.ts"
import * as Executor from "../../../platform/functions/protocol/Executor.ts"
import type * as Link from "../../../platform/functions/protocol/Link.ts"
import type { SecretInjector } from "../secrets/SecretInjector.ts"

/** Lets a deploy read a starting instance's logs and cancel its startup. */
export type Hooks = Pick<Executor.StartSpec, "onLog" | "signal">

export interface Resources extends Clock.Clock {
  readonly executor: Executor.Executor
  /** Environment variables added to every function. */
  readonly env: Readonly<Record<string, string>>
  readonly secrets?: Pick<SecretInjector, "start"> | undefined
  readonly volumes?: {
    use<A extends Executor.Instance>(
      manifest: Link.Version,
      kind: "instance",
      start: (volume: Executor.StartSpec["volume"]) => Promise<A>
    ): Promise<A>
  }
  /** The domains in the catalog. */
  readonly routes?: ReadonlyMap<string, Route> | undefined
  readonly bundle: (manifest: Link.Version) => Promise<string>
  /** Evicts the instance that has been idle the longest. If none is idle and the version has no instance yet
   * (`isFirst`), a busy instance may be stopped instead. Nothing is evicted if that could not free `missingMb`. */
  readonly makeRoom: (isFirst: boolean, missingMb?: number) => Promise<boolean>
  /** Resolves to true if the bundle was corrupt and has been restored. */
  readonly repair: (manifest: Link.Version) => Promise<boolean>
}

export interface Options {
  readonly hooks: Hooks | undefined
  /** Whether to evict another instance if the node is at capacity. */
  readonly evicts: boolean
  /** Whether the version has no running instance. */
  readonly isFirst: () => boolean
  /** Domains that may not be in the catalog yet. */
  readonly domains: ReadonlyArray<string>
}

export const isCapacity = (error: unknown): error is Executor.StartError =>
  Executor.isStartError(error) && error.reason === "capacity"

/** Whether the node itself ended the start, as it does when it shuts down. */
export const isInterrupted = (reason: Executor.StartReason): boolean => reason === "stopped" || reason === "closed"

/** Start failures that a corrupt bundle can cause. */
const fileErrors: ReadonlySet<Executor.StartReason> = new Set([
  "import-failed",
  "no-handler",
  "init-timeout",
  "crashed"
])

/** Verifying a large app takes long, so its failure is reported after this time. The repair continues, and benefits the
 * next start. */
const appRepairMs = 3000

export const asStartError = (error: unknown): Executor.StartError =>
  Executor.isStartError(error)
    ? error
    : new Executor.StartError({ reason: "crashed", message: error instanceof Error ? error.message : String(error) })

/** Retries once if the bundle was corrupt and could be repaired. */
export const run = async (
  resources: Resources,
  manifest: Link.Version,
  { domains: deployed, evicts, hooks, isFirst }: Options
): Promise<Executor.Instance> => {
  const { executor } = resources
  const { limits, name, options, version } = manifest
  const env = { ...resources.env, ...manifest.env }
  const bundlePath = await resources.bundle(manifest)
  const routes = options?.health === undefined ? [] : [...resources.routes?.values() ?? []]
  const domains = [...deployed, ...routes.filter((route) => route.function === name).map(({ domain }) => domain)]
  const spec = { version, name, bundlePath, env, limits, options, domains, isScaleUp: !evicts, ...hooks }
  const launch = (spec: Executor.StartSpec): Promise<Executor.Instance> =>
    options?.volumes === undefined || resources.volumes === undefined
      ? launchWithRoom(spec)
      : resources.volumes.use(manifest, "instance", (volume) => launchWithRoom({ ...spec, volume }))
  const launchWithRoom = async (spec: Executor.StartSpec): Promise<Executor.Instance> => {
    while (true) {
      try {
        return await executor.start(spec)
      } catch (error) {
        // Keep trying, because a concurrent start may take the freed capacity.
        if (!evicts || !isCapacity(error) || !(executor.isFull || error.missingMb !== undefined)) throw error
        if (!await resources.makeRoom(isFirst(), error.missingMb)) throw error
      }
    }
  }
  const secrets = options?.secrets && resources.secrets
  const start = () =>
    secrets?.start(manifest, (values) => launch({ ...spec, env: { ...env, ...values } })) ?? launch(spec)
  try {
    return await start()
  } catch (error) {
    const blamesFile = Executor.isStartError(error) && fileErrors.has(error.reason)
    if (!blamesFile) throw error
    const timeouts = options?.runtime === undefined ? [] : [Clock.sleep(resources, appRepairMs, { ref: false })]
    if (!await Promise.race([resources.repair(manifest), ...timeouts])) throw error
    return await start()
  }
}
