/** Makes each change to a shared object the member's own, and moves the member out unless the change is `Harmless`.
 *
 * Changes through a `View`, an accessor of `Overrides` or `Object.defineProperty` are intercepted. Any other is found by
 * comparing the shared objects with their `Snapshot`. A comparison is expensive, so the guard only runs one
 * around each load, between two members as often as a budget allows, and within `intervalMs` of any member's code. It
 * runs none between two members that have run clean, unless one has chosen strict checks.
 *
 * Invariants: M5 (three timers, and none while no member runs). */
import * as FunctionScope from "../guest/FunctionScope.ts"
import * as LogCapture from "../guest/LogCapture.ts"
import { CheckBudget } from "./CheckBudget.ts"
import type * as GroupedFunction from "./GroupedFunction.ts"
import * as Harmless from "./Harmless.ts"
import * as Origin from "./Origin.ts"
import { Overrides, type Target } from "./Overrides.ts"
import * as Primordials from "./Primordials.ts"
import * as Snapshot from "./Snapshot.ts"
import * as Starvation from "./Starvation.ts"

const intervalMs = 250
/** The interval while only trusted members with sampled checks run. */
const sampledIntervalMs = 1000
/** A member without strict checks is trusted once this many comparisons after its load have found nothing. */
const cleanChecks = 3
/** Lets the node send a response before a comparison competes with it for a core. */
const idleMs = 2
/** The most changes whose authors are looked up in the bundles. */
const maxTraced = 8
const maxPath = 120
/** The most properties that members can add for the whole group. */
const maxShared = 256

const { now } = Date
const { setTimeout: setTimer } = globalThis

export interface Options {
  /** Moves all members to a new process. */
  readonly replaceProcess: (cause: string) => void
  /** Writes to the node's log. */
  readonly warn: (text: string) => void
}

const nameOf = ({ key, owner }: Pick<Snapshot.Change, "key" | "owner">): string =>
  (key === undefined ? owner.path : Harmless.pathOf(owner.path, key)).slice(0, maxPath)

export class ChangeGuard {
  readonly overrides: Overrides = new Overrides((member, target, descriptor) =>
    this.intercept(member, target, descriptor)
  )
  readonly #options: Options
  /** The members that have run since the last comparison, by ID. */
  #suspects = Primordials.makeTable<GroupedFunction.GroupedFunction>()
  /** The paths of the properties whose change for all members has been logged. */
  readonly #announced = new Set<string>()
  #latest: GroupedFunction.GroupedFunction | undefined
  /** The member that was `#latest` before an early comparison. It may since have been unloaded. */
  #cleared: WeakRef<GroupedFunction.GroupedFunction> | undefined
  /** Whether the last change of member suggests that another will follow. */
  #expectsSwitch = false
  readonly #budget = new CheckBudget(now(), Starvation.measure())
  /** The timers that are running, by interval. */
  readonly #scheduled = Primordials.makeTable<boolean>()
  #isEvaluating = false
  #isReplaced = false

  constructor(options: Options) {
    this.#options = options
  }

  /** Whether a bundle's top-level code is running, which no neighbor can interrupt. */
  get isEvaluating(): boolean {
    return this.#isEvaluating
  }

  /** Call it before a member's code runs. */
  enter(member: GroupedFunction.GroupedFunction): void {
    const latest = this.#latest
    if (member === latest || this.#isEvaluating) return

    const previous = latest ?? this.#cleared?.deref()
    const isTrusted = this.#trusts(member)
    if (previous !== undefined && previous !== member && !(isTrusted && this.#trusts(previous))) {
      this.#expectsSwitch = this.#budget.spend(previous.isLoading || member.isLoading)
      if (this.#expectsSwitch && latest !== undefined) this.check()
    }
    this.overrides.switchTo(member)
    this.#latest = member
    this.#suspects[member.id] ??= member

    const isSampled = isTrusted && member.start.checks === "sampled"
    const isNew = this.#schedule(isSampled ? sampledIntervalMs : intervalMs, this.#checkEarly)
    if (isNew && !isSampled) this.#budget.earn(now())
  }

  /** Call it when a member responds. The comparison that the next call would have to wait for then runs while the process
   * is idle. */
  anticipate(): void {
    if (this.#expectsSwitch && this.#budget.hasCredit) this.#schedule(idleMs, this.#onIdle)
  }

  /** Runs a bundle's top-level code, and settles its changes before any other code can see them. */
  evaluate<A>(member: GroupedFunction.GroupedFunction, job: () => A): A {
    if (Object.values(this.#suspects).some((suspect) => suspect !== member)) this.check()
    this.#cleared = undefined
    this.enter(member)
    return FunctionScope.run(undefined, () =>
      this.overrides.hide(() => {
        this.#isEvaluating = true
        try {
          return FunctionScope.run(member, job)
        } finally {
          this.#isEvaluating = false
          this.check()
          this.#budget.grantLoad(now())
          this.enter(member)
        }
      }))
  }

  /** Compares the shared objects with their snapshot. */
  check(): void {
    const suspects = this.#suspects
    this.#suspects = Primordials.makeTable()
    this.#latest = this.#cleared = undefined
    if (this.#isReplaced) return
    FunctionScope.run(undefined, () => {
      this.overrides.collect()
      const found = Snapshot.revert()
      const members = Object.values(suspects).filter((each) => each !== undefined)
      const hasPatch = found.some(({ descriptor }) =>
        Primordials.isObject(descriptor?.value) || descriptor?.get !== undefined
      )
      const changes = found.filter((change) => !this.#keepForAll(change, members, hasPatch))
      for (const member of members) {
        member.cleanChecks = changes.length > 0 || member.isLoading
          ? 0
          : member.cleanChecks + 1
      }
      if (changes.length > 0) this.#settle(changes, members)
    })
  }

  /** Handles a change that has not reached the shared object. Throws if it cannot work in a group. */
  intercept(member: GroupedFunction.GroupedFunction, target: Target, descriptor: PropertyDescriptor | undefined): void {
    FunctionScope.run(undefined, () => {
      if (this.overrides.isPossible(target) || Harmless.isUnused(nameOf(target))) {
        return this.#adopt(member, target, descriptor)
      }
      member.refuse(`${Origin.subjectOf(member, descriptor)} changes ${nameOf(target)}`)
    })
  }

  /** Moves a member out after a change that cannot be undone, and moves its neighbors to a new process. */
  abandon(member: GroupedFunction.GroupedFunction | undefined, action: string, descriptor?: PropertyDescriptor): void {
    member?.leave(`${Origin.subjectOf(member, descriptor)} ${action}`)
    this.#isReplaced = true
    this.#options.replaceProcess(`${member?.start.name ?? "a member"} ${action}, which cannot be undone`)
  }

  #trusts({ cleanChecks: count, start }: GroupedFunction.GroupedFunction): boolean {
    return start.checks !== "strict" && count >= cleanChecks && !this.#budget.isSearching
  }

  /** Returns false if a timer with this interval is already running. */
  #schedule(ms: number, job: () => void): boolean {
    if (this.#scheduled[ms] === true) return false
    this.#scheduled[ms] = true
    const run = (): void => {
      this.#scheduled[ms] = false
      job()
    }
    FunctionScope.run(undefined, () => LogCapture.currentCall.exit(() => setTimer(run, ms).unref()))
    return true
  }

  readonly #checkEarly = (): void => {
    const latest = this.#latest
    if (latest === undefined) return
    this.check()
    this.#cleared = new WeakRef(latest)
  }

  readonly #onIdle = (): void => {
    if (this.#latest?.inflight !== 0) return
    this.#expectsSwitch = false
    this.#checkEarly()
  }

  #isSharedData(change: Snapshot.Change, suspects: ReadonlyArray<GroupedFunction.GroupedFunction>): boolean {
    const { descriptor, key, owner } = change
    if (typeof key !== "string" || descriptor?.enumerable !== true) return false
    const isNew = !(key in owner.object) && this.#announced.size < maxShared
    return (isNew || this.#announced.has(nameOf(change))) &&
      Harmless.isSharedData(owner, descriptor.value, suspects.flatMap(({ start }) => Object.values(start.env)))
  }

  #keepForAll(
    change: Snapshot.Change,
    suspects: ReadonlyArray<GroupedFunction.GroupedFunction>,
    hasPatch: boolean
  ): boolean {
    const { descriptor, key, owner } = change
    if (key === undefined) return false
    const path = nameOf(change)
    // A shared marker would make the neighbors skip a patch that they do not have.
    const isMarker = hasPatch && suspects.some(({ tested }) => tested?.[path] === true)
    if (!Harmless.isForAll(path, descriptor?.value) && (isMarker || !this.#isSharedData(change, suspects))) {
      return false
    }
    Reflect.set(owner.object, key, descriptor?.value)
    Snapshot.redefine(owner, key, Primordials.describe(owner.object, key))
    if (!this.#announced.has(path)) this.#options.warn(`a member has set ${path} for the whole group`)
    this.#announced.add(path)
    return true
  }

  #settle(changes: ReadonlyArray<Snapshot.Change>, suspects: ReadonlyArray<GroupedFunction.GroupedFunction>): void {
    const isCertain = suspects.length === 1
    const traced = changes.map((change, at) => ({
      ...change,
      author: isCertain ? suspects[0] : at < maxTraced ? Origin.findAuthor(suspects, change.descriptor) : undefined
    }))
    const permanent = traced.find(({ isUndone }) => !isUndone)
    if (permanent !== undefined) this.abandon(permanent.author, `changes ${nameOf(permanent)}`, permanent.descriptor)
    for (const change of traced) {
      if (!change.isUndone) continue
      if (!isCertain) this.#trap(change)
      if (change.author !== undefined) this.#charge(change.author, change)
    }
    const [main] = changes
    if (isCertain || permanent !== undefined || main === undefined) return
    // Each suspect may have lost a change of its own, or kept a reference to a neighbor's.
    const names = suspects.slice(0, 5).map(({ start }) => start.name).join(", ")
    this.#options.warn(
      `${nameOf(main)} was changed and has been restored; restarting the ${suspects.length} members that ran ` +
        `meanwhile, such as ${names || "none"}`
    )
    for (const suspect of suspects) suspect.restart()
  }

  /** Prepares to identify the author of a change when it makes that change again. */
  #trap({ descriptor, key, owner }: Snapshot.Change): void {
    if (key === undefined || descriptor === undefined || !this.overrides.trap({ owner, key })) {
      this.#budget.grantSearch()
    }
  }

  #charge(member: GroupedFunction.GroupedFunction, change: Snapshot.Change): void {
    const { descriptor, key, owner } = change
    const isOwn = key !== undefined && this.overrides.isPossible({ owner, key })
    if (isOwn) this.#adopt(member, { owner, key }, descriptor)
    else this.#expel(member, change, descriptor)
  }

  #adopt(member: GroupedFunction.GroupedFunction, target: Target, given: PropertyDescriptor | undefined): void {
    // A library that saved the accessor restores the original with it.
    const descriptor = this.overrides.isAccessor(target, given) ? this.overrides.original(target) : given
    const isRepeated = target.key in this.overrides.of(member, target.owner).descriptors
    const hides = this.#findHidden(target)
    const isConcealed = this.overrides.canConceal(target)
    this.overrides.put(member, target, descriptor)
    if (isRepeated || (isConcealed && Harmless.canStay({ ...target, hides, isLoading: member.isLoading }))) return
    this.#expel(member, target, descriptor)
  }

  #expel(
    member: GroupedFunction.GroupedFunction,
    change: Pick<Snapshot.Change, "key" | "owner">,
    descriptor?: PropertyDescriptor
  ): void {
    if (!member.isLeaving) member.leave(`${Origin.subjectOf(member, descriptor)} changes ${nameOf(change)}`)
  }

  #findHidden(target: Target): Harmless.Override["hides"] {
    const original = this.overrides.original(target)
    if (original !== undefined) return original.set === undefined ? "value" : "setter"
    const parent = Snapshot.find(target.owner.prototype)
    return parent === undefined ? "nothing" : this.#findHidden({ owner: parent, key: target.key })
  }
}
