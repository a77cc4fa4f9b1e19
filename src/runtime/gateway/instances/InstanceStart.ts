/** Starts one instance for an `InstancePool`: fetches its bundle and secrets, and makes room for it if necessary. */
import * as DefaultEnv from "../../../contract/DefaultEnv.ts"
import * as Copy from "../../../contract/protocol/Copy.ts"
import * as Executor from "../../../contract/protocol/Executor.ts"
import type * as Link from "../../../contract/protocol/Link.ts"
import * as Clock from "../../../os/Clock.ts"
import * as DevMode from "../../../os/DevMode.ts"
import * as SystemError from "../../../os/SystemError.ts"
import type { Route } from "../../../platform/domains/DomainRecord.ts"
import type { SecretInjector } from "../secrets/SecretInjector.ts"

/** Lets a deploy read a starting instance's logs and cancel its startup. */
export type Hooks = Pick<Executor.StartSpec, "onLog" | "signal">

export interface Resources extends Clock.Clock {
  readonly executor: Executor.Executor
  /** Environment variables added to every function. */
  readonly env: Readonly<Record<string, string>>
  /** Returns the URL at which the functions of a preview or an environment call each other. */
  readonly copyUrl: (copy: Copy.Copy) => Promise<string>
  readonly secrets: Pick<SecretInjector, "start">
  readonly volumes: {
    use<A extends Executor.Instance>(
      manifest: Link.Version,
      kind: "instance",
      start: (volume: Executor.StartSpec["volume"]) => Promise<A>
    ): Promise<A>
  }
  /** The domains in the catalog. */
  readonly routes: ReadonlyMap<string, Route>
  readonly bundle: (manifest: Link.Version) => Promise<string>
  readonly eviction: {
    /** Resolves to true if the start should try again. Nothing is evicted if that could not free `missingMb`. */
    makeRoom(request: RoomRequest, missingMb?: number): Promise<boolean>
    offers(room: Room, manifest: Link.Version): boolean
  }
  /** Resolves to true if the bundle was corrupt and has been restored. */
  readonly repair: (manifest: Link.Version) => Promise<boolean>
}

/** The room that a start may use if no call is waiting for it.
 * - `reclaimable`: free memory, and that of instances that have outlived their idle timeout.
 * - `overdraft`: free memory and a part of the safety margin, because the start will let another instance stop.
 * - `free`: only free memory.
 * - `spare`: only free memory beyond the headroom, so that no instance stops later either. */
export type Room = "reclaimable" | "overdraft" | "free" | "spare"

export const takesNothing = (need: ReturnType<RoomRequest["need"]>): need is Exclude<Room, "reclaimable"> =>
  need === "overdraft" || need === "free" || need === "spare"

/** A start's claim on the room that other instances use. */
export interface RoomRequest {
  readonly manifest: Link.Version
  readonly since: number
  /** `first`: the version has no instance. `more`: its instances cannot take all of its calls. Both may evict. */
  readonly need: () => "first" | "more" | Room
  /** Counts the calls that are waiting for the start. */
  readonly waiting: () => number
  /** How long the start may wait for room, counted from `since`. */
  readonly patienceMs: () => number
}

export interface Options {
  readonly hooks: Hooks | undefined
  readonly room: RoomRequest
  /** Domains that may not be in the catalog yet. */
  readonly domains: ReadonlyArray<string>
  /** See `Executor.StartSpec`. */
  readonly isBackground: boolean
  /** See `Executor.StartSpec`. */
  readonly isEssential: boolean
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
    : new Executor.StartError({ reason: "crashed", message: SystemError.messageOf(error) })

/** Deployed functions may know the local listener by either name. */
export const serverEnv = (url: string): Resources["env"] => ({ SHOAL_SERVER: url, SHOAL_LOCAL_SERVER: url })

/** Wrangler compiles `NODE_ENV` into a Worker, and a variable would replace the one in its configuration. */
export const defaultEnvOf = ({ options }: Link.Version): Resources["env"] =>
  DevMode.isOn || options?.workerd !== undefined ? {} : DefaultEnv.variables

/** Returns the variables that keep a copy's calls within the copy, or undefined for a version in production. */
export const copyEnv = (
  { copyUrl }: Pick<Resources, "copyUrl">,
  version: Link.Version
): Promise<Resources["env"]> | undefined => {
  const copy = Copy.of(version)
  if (copy === undefined) return undefined
  return copyUrl(copy).then((url) => ({ ...serverEnv(url), ...copy.project && { SHOAL_PREVIEW: copy.name } }))
}

/** Starts an instance, and evicts others for it as far as `room` allows. */
export const launchWithRoom = async (
  { eviction, executor }: Resources,
  spec: Executor.StartSpec,
  room: RoomRequest
): Promise<Executor.Instance> => {
  while (true) {
    const need = room.need()
    // Concurrent starts may have taken the room since this one was admitted.
    if (takesNothing(need) && !eviction.offers(need, room.manifest)) {
      throw new Executor.StartError({ reason: "capacity", message: "the node has no spare room" })
    }
    try {
      return await executor.start({ ...spec, isSuccessor: need === "overdraft" })
    } catch (error) {
      // Keep trying, because a concurrent start may take the freed capacity.
      if (!isCapacity(error) || !(executor.isFull || error.missingMb !== undefined)) throw error
      if (!await eviction.makeRoom(room, error.missingMb)) throw error
    }
  }
}

/** Retries once if the bundle was corrupt and could be repaired. */
export const run = async (
  resources: Resources,
  manifest: Link.Version,
  { domains: deployed, hooks, isBackground, isEssential, room }: Options
): Promise<Executor.Instance> => {
  const { limits, name, options, version } = manifest
  const ofCopy = copyEnv(resources, manifest)
  const inherited = ofCopy === undefined ? resources.env : await ofCopy
  const env = { ...inherited, ...defaultEnvOf(manifest), ...manifest.env }
  const bundlePath = await resources.bundle(manifest)
  const routes = options?.health === undefined ? [] : [...resources.routes.values()]
  const domains = [...deployed, ...routes.filter((route) => route.function === name).map(({ domain }) => domain)]
  const urgency = { isBackground, isScaleUp: room.need() === "reclaimable", waiting: room.waiting }
  const spec = { version, name, bundlePath, env, limits, options, domains, isEssential, ...urgency, ...hooks }
  const launch = (spec: Executor.StartSpec): Promise<Executor.Instance> =>
    resources.volumes.use(manifest, "instance", (volume) => launchWithRoom(resources, { ...spec, volume }, room))
  // A member without secrets still needs its neighbors' masked.
  const start = () =>
    (options?.secrets ?? options?.group ?? options?.kv) === undefined
      ? launch(spec)
      : resources.secrets.start(manifest, (values) => launch({ ...spec, env: { ...env, ...values } }))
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
