/** Lets instances and tasks use the volumes on this node, and stops them when a volume is moved or replaced.
 *
 * Unless the user asked for several instances, one stops before the next starts, even during a deploy, because many
 * apps keep their data in memory or lock their files. Calls wait in the meantime; see `Cutover`.
 * Invariants: V1 (an app uses only the copy that the volume's record names, and only while it is complete, up to date
 * and not handed to another node). */
import * as Lifecycle from "../../../contract/Lifecycle.ts"
import type { ControlLink } from "../../../contract/LinkApi.ts"
import * as Executor from "../../../contract/protocol/Executor.ts"
import type * as Link from "../../../contract/protocol/Link.ts"
import * as Twins from "../../../contract/protocol/Twins.ts"
import type * as Volume from "../../../contract/protocol/Volume.ts"
import * as Clock from "../../../os/Clock.ts"
import * as Versions from "../../../platform/stored/Versions.ts"
import type { Pool } from "../dispatch/Call.ts"
import type { CallLifecycle } from "../dispatch/CallLifecycle.ts"
import { Cutover, type Options as CutoverOptions } from "./Cutover.ts"
import * as InstanceStop from "./InstanceStop.ts"

type User = Executor.Instance | Executor.Task

interface Options extends CutoverOptions, Pick<InstanceStop.Options, "metrics"> {
  readonly self: string
  readonly link: ControlLink
}

interface State {
  /** The users that may still be running, and their versions. */
  readonly users: Map<User, Link.Version>
  /** The last start or release. They take turns. */
  last: Promise<unknown>
  releases: number
  cutover?: Cutover | undefined
  /** The version whose files have filled new paths. It uses them until another version is live. */
  donor?: { readonly version: string; readonly paths: ReadonlyArray<string> } | undefined
}

export class VolumeGate {
  readonly locations = new Map<string, Volume.Location>()
  readonly #states = new Map<string, State>()
  readonly #options: Options
  readonly #lifecycle: CallLifecycle

  constructor(options: Options, lifecycle: CallLifecycle) {
    this.#options = options
    this.#lifecycle = lifecycle
  }

  /** Applies a change in the catalog. */
  update(name: string, location: Volume.Location | undefined): void {
    if (this.#states.has(name) && location?.id !== this.locations.get(name)?.id) void this.release(name)
    if (location === undefined) this.locations.delete(name)
    else this.locations.set(name, location)
  }

  /** Whether this machine has any volume. */
  get hasAny(): boolean {
    return this.locations.keys().some((name) => this.isHere(name))
  }

  isHere(name: string): boolean {
    return Twins.machineOf(this.locations.get(name)?.node ?? "") === Twins.machineOf(this.#options.self)
  }

  isDonor({ name, version }: Link.Version): boolean {
    return this.#states.size > 0 && this.#states.get(name)?.donor?.version === version
  }

  /** Whether a version must not run now, because another one is live or is being deployed. */
  isDisplaced(manifest: Link.Version): boolean {
    if (!Versions.isExclusive(manifest) && !this.isDonor(manifest)) return false
    const live = this.#liveOf(manifest.name)
    const checked = this.#poolsOf(manifest.name)
      .filter((pool) => pool.manifest.version !== live && pool.isHeld(this.#options.now()))
    return manifest.version === live
      ? checked.length > 0
      : !checked.some((_) => _.manifest.version === manifest.version)
  }

  /** Whether a version's new calls have to wait. */
  holdsBack(manifest: Link.Version): boolean {
    const cutover = this.#states.get(manifest.name)?.cutover
    return cutover === undefined ? this.isDisplaced(manifest) : !cutover.isServing
  }

  /** Calls `start` with the version's volume, if it has one. Rejects with `no-volume` if this node may not use it. */
  async use<A extends User>(
    manifest: Link.Version,
    kind: "instance" | "task" | "release",
    start: (volume: Volume.Mount | undefined) => Promise<A>
  ): Promise<A> {
    const { limits: { timeoutMs }, name } = manifest
    const known = this.#states.get(name)
    // A donor that has been replaced comes back only by detaching the paths.
    if (known?.donor !== undefined && known.donor.version !== this.#liveOf(name)) known.donor = undefined
    if (this.#pathsOf(manifest).length === 0) return start(undefined)
    const state = this.#stateOf(name)
    const { releases } = state
    const root = await this.#options.link.ask("volume", name)
    // A release has begun since the control plane was asked, so its answer is out of date.
    if (state.releases !== releases) return this.use(manifest, kind, start)
    const refuse = (message: string) => new Executor.StartError({ reason: "no-volume", message })
    if (typeof root !== "string") throw refuse(root?.error ?? "the node is shutting down")
    const isAlone = kind === "release" && (this.locations.get(name)?.stopsForRelease ?? Versions.isExclusive(manifest))
    const started = this.#inTurn(state, async () => {
      if (isAlone) await this.#cutOver(manifest, () => true)
      if (kind === "instance" && (Versions.isExclusive(manifest) || this.isDonor(manifest))) {
        if (this.isDisplaced(manifest)) throw refuse(`another version of ${name} is using the volume`)
        for (const pool of this.#poolsOf(name)) if (pool.manifest.version !== manifest.version) pool.endCheck()
        await this.#cutOver(manifest, (user) => "isIdle" in user, () => this.isDisplaced(manifest))
        if (this.isDisplaced(manifest)) throw refuse(`another version of ${name} is using the volume`)
      }
      const user = await start({ root, paths: this.#pathsOf(manifest) })
      state.users.set(user, manifest)
      // An instance counts as exited while it finishes its calls after an uncaught exception.
      const forget = () => state.users.delete(user)
      void user.exited.then(() => this.#options.setTimer(timeoutMs + Lifecycle.maxGraceMs, forget, { ref: false }))
      return user
    })
    // Everything else waits for its turn until the release command has ended.
    if (isAlone) this.#inTurn(state, () => started.then<unknown>((user) => user.exited)).catch(() => {}) // The caller has the error.
    return started
  }

  /** Stops the live version, and copies the files of its instance to the volume's new paths. Returns any error. */
  async inherit(name: string, paths: ReadonlyArray<string>): Promise<string | undefined> {
    const live = this.#lifecycle.functions.entries.get(name)?.live
    const pool = live?.options?.runtime === "process" ? this.#lifecycle.pools.get(live.version) : undefined
    if (pool === undefined) return undefined
    const root = await this.#options.link.ask("volume", name)
    if (typeof root !== "string") return root?.error ?? "the node is shutting down"

    const { manifest, slots } = pool
    const state = this.#stateOf(name)
    return this.#inTurn(state, async () => {
      const copied = slots[0]?.instance.bequeath?.({ root, paths })
      if (copied === undefined) return undefined
      state.donor = { version: manifest.version, paths: [...this.#pathsOf(manifest), ...paths] }
      for (const { instance } of slots) state.users.set(instance, manifest)
      await this.#cutOver(manifest, (user) => "isIdle" in user)
      return copied
    })
  }

  /** Resolves once everything that has been allowed to use the volume has exited. */
  release(name: string): Promise<void> {
    const state = this.#stateOf(name)
    state.releases++
    return this.#inTurn(state, async () => {
      await Clock.sleep(this.#options, 0) // An instance that has just started joins its pool first.
      await this.#stop(name, () => true, false)
      state.donor = undefined
    })
  }

  #liveOf(name: string): string | undefined {
    return this.#lifecycle.functions.entries.get(name)?.live?.version
  }

  #pathsOf({ name, options, version }: Link.Version): ReadonlyArray<string> {
    const donor = this.#states.get(name)?.donor
    return donor?.version === version ? donor.paths : options?.volumes ?? []
  }

  #makeCutover(name: string): Cutover {
    const isAffected = (manifest: Link.Version): boolean => manifest.name === name && this.#pathsOf(manifest).length > 0
    return new Cutover(isAffected, this.#options, this.#lifecycle)
  }

  #stateOf(name: string): State {
    const state = this.#states.get(name) ?? { users: new Map(), last: Promise.resolve(), releases: 0 }
    this.#states.set(name, state)
    return state
  }

  #poolsOf(name: string): ReadonlyArray<Pool> {
    return [...this.#lifecycle.pools.values()].filter(({ manifest }) => manifest.name === name)
  }

  #inTurn<A>(state: State, work: () => Promise<A>): Promise<A> {
    const result = state.last.then(work)
    state.last = result.catch(() => {}) // The caller receives the error.
    return result
  }

  /** Stops the running instances at a quiet moment, unless the reason for that has gone by then. */
  async #cutOver(
    { limits, name }: Link.Version,
    isSelected: (user: User) => boolean,
    isCanceled = (): boolean => false
  ): Promise<void> {
    const state = this.#stateOf(name)
    const { releases } = state
    const cutover = state.cutover = this.#makeCutover(name)
    const hasWaitingCalls = (): boolean => this.#poolsOf(name).some((_) => _.slots.length === 0 && _.queue.size > 0)
    try {
      await Clock.sleep(this.#options, 0) // An instance that has just started joins its pool first.
      const withinMs = Math.max(limits.timeoutMs, ...state.users.values().map((version) => version.limits.timeoutMs))
      await cutover.awaitQuiet(withinMs, () => state.releases !== releases || isCanceled() || hasWaitingCalls())
    } finally {
      state.cutover = undefined
    }
    if (!isCanceled()) await this.#stop(name, isSelected, true)
  }

  async #stop(name: string, isSelected: (user: User) => boolean, endsCalls: boolean): Promise<void> {
    const reason = "its volume is needed elsewhere"
    const { users } = this.#stateOf(name)
    for (const pool of this.#poolsOf(name)) if (this.#pathsOf(pool.manifest).length > 0) pool.withdraw()
    const cutover = this.#makeCutover(name)
    cutover.closeStreams()
    // An app may take no notice that a call has ended, and would then never seem idle.
    const awaited = endsCalls && cutover.endCalls() > 0 ? "nothing" : "calls"
    await Promise.all(
      [...users].filter(([user]) => isSelected(user)).map(async ([user, manifest]) => {
        if ("isIdle" in user) await InstanceStop.finish(this.#options, new Map([[user, manifest]]), { reason, awaited })
        await user.stop(reason)
        users.delete(user)
      })
    )
  }
}
