/** Holds the values that members have given to shared properties, each for itself.
 *
 * A bundle reads its overrides through its `View`s. Node.js and prototype lookups read the shared object, so an
 * overridden property also becomes an accessor there, which answers for the running member.
 *
 * Invariants: M5 (an accessor is removed with its last member, unless it is one of `maxTraps`). */
import * as GroupedFunction from "./GroupedFunction.ts"
import * as Primordials from "./Primordials.ts"
import * as Snapshot from "./Snapshot.ts"

const maxTraps = 1024
/** Each late property is added and removed whenever its holder takes a turn. */
const maxLate = 12

/** One member's overrides for one object. */
export interface Own {
  /** Null stands for a deleted property. */
  readonly descriptors: Primordials.Table<PropertyDescriptor | null>
  /** Called before a property is used. */
  onAccess?: (key: Primordials.Key) => void
  onChange?: (key: Primordials.Key) => void
}

export interface Target {
  readonly owner: Snapshot.Shared
  readonly key: Primordials.Key
}

interface Slot extends Target {
  readonly original: PropertyDescriptor | undefined
  readonly accessor: PropertyDescriptor
  /** By member ID. */
  readonly holders: Primordials.Table<Own>
  /** The number of holders, plus one for a trap. */
  uses: number
  /** Whether the accessor is in place. */
  isShown: boolean
}

type OnAssign = (member: GroupedFunction.GroupedFunction, target: Target, descriptor: PropertyDescriptor) => void

let isBypassed = false

/** Runs a synchronous job for which the accessors return the original values. */
export const bypass = <A>(job: () => A): A => {
  const wasBypassed = isBypassed
  isBypassed = true
  try {
    return job()
  } finally {
    isBypassed = wasBypassed
  }
}

export class Overrides {
  readonly #slots = new Map<Snapshot.Shared, Map<Primordials.Key, Slot>>()
  readonly #owned = new WeakMap<GroupedFunction.GroupedFunction, Map<Snapshot.Shared, Own>>()
  readonly #traps = new Set<Slot>()
  /** The properties that members added after their top-level code. A neighbor may test for one with `in` at any time, so
   * each exists only while one of its holders runs. */
  #late: ReadonlyArray<Slot> = []
  /** The properties that top-level code added. They stay in place, until a neighbor might test for one. */
  #early: ReadonlyArray<Slot> = []
  #running: GroupedFunction.GroupedFunction | undefined
  #isHiding = false
  readonly #onAssign: OnAssign

  /** `onAssign` is called instead of an assignment to one of the accessors. */
  constructor(onAssign: OnAssign) {
    this.#onAssign = onAssign
  }

  of(member: GroupedFunction.GroupedFunction, owner: Snapshot.Shared): Own {
    const all = this.#owned.get(member) ?? new Map<Snapshot.Shared, Own>()
    const own = all.get(owner) ?? { descriptors: Primordials.makeTable() }
    this.#owned.set(member, all.set(owner, own))
    return own
  }

  /** Returns the property that a member without an override has. */
  original(target: Target): PropertyDescriptor | undefined {
    const slot = this.#find(target)
    return slot === undefined ? Snapshot.recorded(target.owner, target.key) : slot.original
  }

  isAccessor(target: Target, descriptor: PropertyDescriptor | undefined): boolean {
    return descriptor?.get !== undefined && descriptor.get === this.#find(target)?.accessor.get
  }

  /** Whether the shared property can become an accessor. Every object would inherit one from `Object.prototype`, and V8
   * does not call one for the stack trace limit. */
  isPossible(target: Target): boolean {
    const { key, owner: { isExtensible, object } } = target
    if (object === Object.prototype || (object === Error && key === "stackTraceLimit")) return false
    return this.original(target)?.configurable ?? isExtensible
  }

  /** Defines a property for one member, or deletes it if there is no descriptor. */
  put(member: GroupedFunction.GroupedFunction, target: Target, descriptor: PropertyDescriptor | undefined): void {
    const { key, owner } = target
    const own = this.of(member, owner)
    own.descriptors[key] = descriptor === undefined ? null : { ...descriptor }
    own.onChange?.(key)
    // Node.js reads flags such as `noDeprecation` from `process`, but no other addition to a namespace.
    const isUnread = owner.kind === "namespace" && owner.path !== "process" && !(key in owner.object)
    if (isUnread || member.isUnloaded || !this.isPossible(target)) return
    const slot = this.#open(target)
    show(slot, true)
    if (slot.holders[member.id] !== undefined) return
    slot.holders[member.id] = own
    member.hasOverrides = true
    slot.uses++
    member.resources.defer(slot, slot, () => {
      delete slot.holders[member.id]
      if (--slot.uses > 0) return
      this.#slots.get(owner)?.delete(key)
      this.#late = this.#late.filter((each) => each !== slot)
      this.#early = this.#early.filter((each) => each !== slot)
      Snapshot.redefine(owner, key, slot.original)
    })
  }

  /** Intercepts all later assignments to a property. Returns false if that is impossible, or was already the case. */
  trap(target: Target): boolean {
    if (!this.isPossible(target) || this.#traps.size >= maxTraps) return false
    const slot = this.#open(target)
    if (this.#traps.has(slot)) return false
    this.#traps.add(slot)
    slot.uses++
    return true
  }

  /** Runs a synchronous job without the accessors of other members, which would mislead a polyfill's feature tests. */
  hide<A>(job: () => A): A {
    const slots = [...this.#slots].flatMap(([{ kind }, slots]) => kind === "namespace" ? [] : [...slots.values()])
    for (const slot of slots) show(slot, false)
    this.#isHiding = true
    try {
      return job()
    } finally {
      this.#isHiding = false
      for (const slot of slots) if (slot.uses > 0 && !this.#late.includes(slot)) show(slot, true)
      if (this.#running !== undefined) this.switchTo(this.#running)
    }
  }

  /** Call it before another member's code runs. Built-ins may be patched, so it uses an indexed loop. */
  switchTo(member: GroupedFunction.GroupedFunction): void {
    this.collect()
    this.#running = member
    if (!this.#isHiding) this.#concealTested(member)
    for (let at = 0; at < this.#late.length; at++) {
      const slot = this.#late[at] as Slot
      show(slot, slot.holders[member.id] !== undefined)
    }
  }

  #concealTested({ id, tested }: GroupedFunction.GroupedFunction): void {
    const early = this.#early
    for (let at = 0; at < early.length; at++) {
      const slot = early[at] as Slot
      if (tested?.[slot.key] !== true || slot.holders[id] !== undefined || this.#late.length >= maxLate) continue
      this.#late = [...this.#late, slot]
      this.#early = this.#early.filter((each) => each !== slot)
    }
  }

  /** Gives the running member the properties that it has added in the place of hidden ones. */
  collect(): void {
    for (let at = 0; at < this.#late.length; at++) {
      const slot = this.#late[at] as Slot
      if (slot.isShown || !Primordials.hasOwn(slot.owner.object, slot.key)) continue
      const added = Primordials.describe(slot.owner.object, slot.key)
      if (added === undefined || this.#running === undefined) continue
      if (Primordials.put(slot.owner.object, slot.key, undefined)) this.#onAssign(this.#running, slot, added)
    }
  }

  /** Whether a member can have a property without its neighbors finding it with `in`. */
  canConceal(target: Target): boolean {
    return this.#find(target) !== undefined || !this.#isLate(target) || this.#late.length < maxLate
  }

  #isLate(target: Target): boolean {
    return !this.#isHiding && target.owner.kind !== "namespace" && this.original(target) === undefined
  }

  #find({ key, owner }: Target): Slot | undefined {
    return this.#slots.get(owner)?.get(key)
  }

  #open(target: Target): Slot {
    const { key, owner } = target
    const known = this.#find(target)
    if (known !== undefined) return known
    const fields = { owner, key, original: this.original(target), holders: Primordials.makeTable<Own>() }
    const slot: Slot = { ...fields, accessor: makeAccessor(fields, this.#onAssign), uses: 0, isShown: false }
    this.#slots.set(owner, (this.#slots.get(owner) ?? new Map()).set(key, slot))
    if (this.#isLate(slot) && this.#late.length < maxLate) this.#late = [...this.#late, slot]
    else if (owner.kind !== "namespace" && slot.original === undefined) this.#early = [...this.#early, slot]
    show(slot, true)
    return slot
  }
}

const show = (slot: Slot, isShown: boolean): void => {
  if (slot.isShown === isShown) return
  slot.isShown = isShown
  bypass(() => Snapshot.redefine(slot.owner, slot.key, isShown ? slot.accessor : slot.original))
}

const makeAccessor = (slot: Omit<Slot, "accessor" | "isShown" | "uses">, onAssign: OnAssign): PropertyDescriptor => {
  const { holders, key, original, owner: { object, prototype } } = slot
  /** A member's accessor may wrap this one, and then expects the original. */
  let isNested = false
  const findOwn = (): PropertyDescriptor | null | undefined =>
    isNested || isBypassed ? undefined : holders[GroupedFunction.current()?.id ?? 0]?.descriptors[key]
  const callOwn = (accessor: Function, receiver: unknown, values: ReadonlyArray<unknown>): unknown => {
    isNested = true
    try {
      return Primordials.apply(accessor, receiver, values)
    } finally {
      isNested = false
    }
  }
  function get(this: unknown): unknown {
    const own = findOwn()
    if (own) return own.get === undefined ? own.value : callOwn(Primordials.get(own, "get") as Function, this, [])
    if (own === undefined && original !== undefined) return Primordials.read(original, this)
    return prototype === null ? undefined : Primordials.get(prototype, key, this)
  }
  function set(this: unknown, value: unknown): void {
    const own = findOwn()
    const member = GroupedFunction.current()
    const visible = own ?? original
    if (visible?.set !== undefined && (own || this !== object)) {
      callOwn(Primordials.get(visible, "set") as Function, this, [value])
    } else if (this !== object) {
      if (Primordials.isObject(this)) Primordials.put(this, key, Primordials.assigned(value))
    } else if (member !== undefined && visible?.writable !== false) {
      onAssign(member, slot, { ...Primordials.assigned(value), enumerable: visible?.enumerable ?? true })
    }
  }
  // By this convention, packages such as get-intrinsic recognize an accessor that stands for a value.
  if (original?.get === undefined) Object.assign(get, { originalValue: original?.value })
  return { get, set, configurable: true, enumerable: original?.enumerable ?? false }
}
