/** Decides whether an instance fits in the node's memory, and frees memory before the kernel has to.
 *
 * Free memory is measured, so the node itself and other programs are accounted for. An instance that is starting claims
 * the part of its size that it does not use yet. A version's size is the most that its latest instance used while
 * starting.
 *
 * Invariants: F2 (functions cannot take the memory that their node needs), M5 (the table of sizes and every wait are
 * bounded). */
import * as Executor from "../../../contract/protocol/Executor.ts"
import * as Bounded from "../../../os/Bounded.ts"
import type * as Clock from "../../../os/Clock.ts"
import type * as Memory from "../../../os/process/Memory.ts"
import { demandOf, type Request } from "./StartQueue.ts"

/** With less memory than this, the kernel drops running code from its cache and the whole node stalls. */
const criticalMb = 24
/** How long after it is ready an instance has certainly been measured, and how long its growth counts as starting. */
const measuredMs = 500
const settledMs = 10_000
/** How long a start waits for other instances to reveal their size or to exit. */
const waitMs = 5000
const pollMs = 50
const maxSizes = 1024

/** The memory that no start may use. It absorbs the growth of running instances and of the node. */
const marginOf = (totalMb: number): number => Math.round(Math.max(64, Math.min(256, totalMb / 10)))

export interface Resident {
  /** The latest sample, or 0 if there is none. */
  readonly memoryMb: number
  /** Set once it is exiting. */
  readonly reason: Executor.ExitReason | undefined
  readonly exited: Promise<Executor.ExitReason>
  /** Takes a new sample at once, if that is possible. */
  remeasure?(): void
  /** Kills it without a grace period. */
  abort(reason: Executor.ExitReason): void
}

/** The process of a group has a `fixedMb`, because its growth says nothing about the next one. */
type Sized = Executor.Sized & { readonly fixedMb?: number }
type Admitted = Sized & Pick<Executor.StartSpec, "isSuccessor">

interface Claim {
  readonly spec: Sized
  /** Zero for a command. */
  readonly expectedMb: number
  readonly isGuess: boolean
  readonly admittedAt: number
  readyAt: number
  /** The most that it used until it was ready, and until it had settled. */
  readyMb: number
  startupMb: number
  /** Its latest sample when it became ready, which stands in for `readyMb` until that is known. */
  sampleMb?: number
  resident: Resident | undefined
}

const usedBy = ({ resident }: Claim): number => resident?.memoryMb ?? 0

/** Returns the memory of an instance that is exiting, or what a new one has turned out not to need. */
const aboutToFree = (claim: Claim, now: number): number => {
  if (claim.resident?.reason !== undefined) return usedBy(claim)
  const isNew = now >= claim.readyAt && now - claim.readyAt < measuredMs
  return isNew && claim.isGuess ? Math.max(0, claim.expectedMb - usedBy(claim)) : 0
}

export class MemoryBudget implements Executor.Memory {
  listener: Executor.Memory["listener"]
  /** As of the latest measurement. */
  freeMb = Infinity
  measuredAt = -Infinity
  overdraftMb = 0
  isShared = false
  /** Returns the memory that a start needs if it joins a group. */
  sizeOfMember: ((spec: Executor.Sized) => number | undefined) | undefined
  readonly #clock: Clock.Clock
  readonly #read: () => Memory.Reading
  readonly #claims = new Set<Claim>()
  /** By version. `isLowerBound` means that the node ran out of memory before the version had started. */
  readonly #versions = new Map<string, { readonly mb: number; readonly isLowerBound: boolean }>()
  /** The size of each function's latest version, by name. */
  readonly #functions = new Map<string, number>()
  readonly #waiters: Array<{ readonly request: Request; readonly wake: () => void }> = []
  #cancelWatch: Clock.Cancel | undefined
  #isEvicting = false
  readonly #countKills: () => number
  #kills: number
  #killedAt = -Infinity

  constructor(clock: Clock.Clock, read: () => Memory.Reading, countKills: () => number) {
    this.#clock = clock
    this.#read = read
    this.#countKills = countKills
    this.#kills = countKills()
  }

  /** Whether the kernel has killed any process for lack of memory in the last few seconds. */
  hasKernelKilled(): boolean {
    const kills = this.#countKills()
    if (kills > this.#kills) this.#killedAt = this.#clock.now()
    this.#kills = kills
    return this.#clock.now() - this.#killedAt < waitMs
  }

  get sizes(): Executor.Memory["sizes"] {
    return [...this.#functions]
  }

  measure(): Memory.Reading & { readonly freeMb: number } {
    const reading = this.#read()
    const now = this.measuredAt = this.#clock.now()
    this.freeMb = reading.availableMb - marginOf(reading.totalMb)
    // Instances are evicted once half of the margin is gone.
    this.overdraftMb = Math.floor(0.4 * marginOf(reading.totalMb))
    for (const claim of this.#claims) {
      const ageMs = now - claim.readyAt
      if (ageMs >= settledMs) continue
      claim.startupMb = Math.max(claim.startupMb, usedBy(claim))
      if (ageMs < measuredMs) this.freeMb -= Math.max(0, claim.expectedMb - usedBy(claim))
      else {
        claim.readyMb ||= claim.startupMb
        this.#learn(claim, claim.startupMb)
      }
    }
    return { ...reading, freeMb: this.freeMb }
  }

  fits(spec: Executor.Sized): boolean {
    return (this.#claims.size === 0 && !this.isShared) || this.sizeOf(spec) <= this.freeMb
  }

  expect(spec: Executor.Sized, mb: number): void {
    if (spec.options?.group !== undefined || this.#measuredSize(spec) !== undefined || mb <= 0) return
    Bounded.set(this.#versions, spec.version, { mb: Math.ceil(mb), isLowerBound: false }, maxSizes)
  }

  share(isShared: boolean): void {
    this.isShared = isShared
  }

  /** Calls `start` once the instance fits, or rejects with a `capacity` error that says how much memory is missing.
   * `start` must pass the instance to `track` as soon as it exists. */
  async admit<A>(
    spec: Admitted & Request,
    start: (track: (resident: Resident) => void) => Promise<A>
  ): Promise<A> {
    const deadline = this.#clock.now() + waitMs
    this.measure()
    let missingMb = this.#findMissing(spec)
    while (this.#shouldWait(spec, missingMb) && this.#clock.now() < deadline) {
      await this.#nextPoll(spec)
      missingMb = this.#findMissing(spec)
    }
    if (missingMb > 0) throw this.#refuse(spec, missingMb)
    const claim = this.#add(spec, this.sizeOf(spec), Infinity)
    try {
      const instance = await start((resident) => this.#track(claim, resident))
      claim.readyAt = this.#clock.now()
      claim.sampleMb = usedBy(claim)
      return instance
    } catch (error) {
      if (claim.resident === undefined) this.#claims.delete(claim)
      if (claim.resident?.reason?.lacksRoom !== true) throw error
      // Each such failure raises the size by the margin, so retries end.
      const mb = Math.max(claim.expectedMb, claim.startupMb, usedBy(claim)) + marginOf(this.#read().totalMb)
      Bounded.set(this.#versions, spec.version, { mb, isLowerBound: true }, maxSizes)
      this.measure()
      throw this.#refuse(spec, Math.max(1, this.#findMissing(spec)))
    }
  }

  /** Throws a `capacity` error unless a group's member fits, according to the latest measurement. */
  require(spec: Admitted): void {
    const missingMb = this.#findMissing(spec)
    if (missingMb > 0) throw this.#refuse(spec, missingMb)
  }

  /** Watches a command, which starts whether or not it fits. */
  follow(spec: Executor.Sized, resident: Resident): void {
    this.#track(this.#add(spec, 0, this.#clock.now()), resident)
  }

  /** Resolves after the next measurement. All waiting starts share it, and the most wanted one sees it first. */
  #nextPoll(request: Request): Promise<void> {
    if (this.#waiters.length === 0) {
      this.#clock.setTimer(pollMs, () => {
        this.measure()
        const waiters = this.#waiters.splice(0).map(({ request, wake }) => ({ demand: demandOf(request), wake }))
        for (const { wake } of waiters.sort((a, b) => b.demand - a.demand)) wake()
      })
    }
    return new Promise((wake) => this.#waiters.push({ request, wake }))
  }

  #add(spec: Executor.Sized, expectedMb: number, readyAt: number): Claim {
    const admittedAt = this.#clock.now()
    const isGuess = expectedMb > 0 && this.#measuredSize(spec) === undefined
    const claim = { spec, expectedMb, isGuess, admittedAt, readyAt, readyMb: 0, startupMb: 0, resident: undefined }
    this.#claims.add(claim)
    this.freeMb -= expectedMb
    this.#watchIn(this.freeMb / 4)
    return claim
  }

  #track(claim: Claim, resident: Resident): void {
    claim.resident = resident
    void resident.exited.then(({ kind, lacksRoom, message }) => {
      // Runaway growth says nothing about the memory that the next instance needs.
      if (kind === "out-of-memory") this.#learn(claim, claim.readyMb)
      this.#claims.delete(claim)
      if (this.#claims.size === 0) this.#cancelWatch?.()
      if (lacksRoom !== true) return
      this.listener?.report({
        isKill: true,
        message: `${claim.spec.name} was using ${usedBy(claim)} MiB when ${message}`
      })
    })
  }

  #learn({ expectedMb, spec: { fixedMb, name, version } }: Claim, mb: number): void {
    if (mb === 0 || expectedMb === 0 || fixedMb !== undefined) return
    Bounded.set(this.#versions, version, { mb, isLowerBound: false }, maxSizes)
    Bounded.set(this.#functions, name, mb, maxSizes)
  }

  #measuredSize(spec: Sized): number | undefined {
    return spec.fixedMb ?? this.sizeOfMember?.(spec) ?? this.#versions.get(spec.version)?.mb ??
      this.#functions.get(spec.name)
  }

  /** A version that has not been measured yet needs at least as much as its instances already use. */
  sizeOf(spec: Executor.Sized): number {
    const isCopy = (claim: Claim) => claim.expectedMb > 0 && claim.spec.version === spec.version
    return this.#measuredSize(spec) ??
      Math.max(Executor.guessMemoryMb(spec), ...this.#claims.values().filter(isCopy).map(usedBy))
  }

  #total(mbOf: (claim: Claim) => number): number {
    return this.#claims.values().reduce((total, claim) => total + mbOf(claim), 0)
  }

  /** The margin may be used if the machine runs nothing else, unless the version has already failed for lack of memory. */
  #findMissing(spec: Admitted): number {
    const missingMb = this.sizeOf(spec) - this.freeMb - (spec.isSuccessor === true ? this.overdraftMb : 0)
    if (this.isShared || this.#versions.get(spec.version)?.isLowerBound === true) return missingMb
    return Math.min(missingMb, this.#total((claim) => usedBy(claim) || claim.expectedMb))
  }

  /** Waits for memory that is about to be freed. Versions of unknown size also wait for each other, unless there is
   * room for the earlier ones to reach their limits. */
  #shouldWait(spec: Executor.Sized, missingMb: number): boolean {
    const now = this.#clock.now()
    if (missingMb > 0) return this.#total((claim) => aboutToFree(claim, now)) >= missingMb
    const uncertainMb = this.#total(({ admittedAt, expectedMb, isGuess, readyAt, spec }) =>
      isGuess && readyAt === Infinity && now - admittedAt < waitMs ? spec.limits.memoryMb - expectedMb : 0
    )
    return this.#measuredSize(spec) === undefined && missingMb + uncertainMb > 0
  }

  #refuse(spec: Executor.Sized, missingMb: number): Executor.StartError {
    const needs = this.#versions.get(spec.version)?.isLowerBound === true ? "at least" : "about"
    const message = `not enough memory: ${spec.name} needs ${needs} ${Math.ceil(this.sizeOf(spec))} MiB, ` +
      `but only ${Math.max(0, this.freeMb)} of the node's ${this.#read().totalMb} MiB are free`
    return new Executor.StartError({ reason: "capacity", message, missingMb })
  }

  #watchIn(ms: number): void {
    this.#cancelWatch?.()
    // An instance's size is learned from the measurements before it settles.
    const isSettling = this.#claims.values().some(({ readyAt }) => this.#clock.now() - readyAt < settledMs)
    const delayMs = Math.max(20, Math.min(isSettling ? 1000 : 10_000, ms))
    this.#cancelWatch = this.#clock.setTimer(delayMs, () => this.#watch(), { ref: false })
  }

  /** Evicts idle instances once half of the margin is gone. As a last resort, kills the one that has grown the most. */
  #watch(): void {
    const { availableMb, totalMb } = this.measure()
    const claims = [...this.#claims]
    this.hasKernelKilled() // Dates the latest kill.
    // Look again before a program that allocates a megabyte per millisecond could use up the rest.
    this.#watchIn(availableMb / (claims.some(({ readyAt }) => readyAt === Infinity) ? 4 : 1))
    if (availableMb >= marginOf(totalMb) / 2) return
    if (!this.#isEvicting && this.listener !== undefined) {
      this.#isEvicting = true
      void this.listener.evict().finally(() => this.#isEvicting = false)
    }
    if (availableMb >= criticalMb || claims.some(({ resident }) => resident?.reason?.lacksRoom === true)) return
    for (const { resident } of claims) resident?.remeasure?.()
    const growth = (claim: Claim): number => usedBy(claim) - (claim.readyMb || (claim.sampleMb ?? 0))
    const message = `the node ran out of memory (${totalMb} MiB), and stopped it`
    claims.sort((a, b) => growth(b) - growth(a))[0]?.resident?.abort({
      kind: "out-of-memory",
      message,
      lacksRoom: true
    })
  }
}
