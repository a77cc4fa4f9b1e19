/** Supervises one process of a group, and acts on its reports about its members.
 *
 * A process that has stalled keeps the calls that cannot be repeated, in case its event loop recovers. Its members start
 * again in another one.
 *
 * Invariants: F1 (every call ends exactly once, even if the process fails), F2 (a member has only a bounded effect on
 * its neighbors). */
import * as Fs from "node:fs"
import type * as Executor from "../../../../contract/protocol/Executor.ts"
import type * as Group from "../../../../contract/protocol/Group.ts"
import * as Bounded from "../../../../os/Bounded.ts"
import * as Clock from "../../../../os/Clock.ts"
import type * as Control from "../../channel/Control.ts"
import * as GroupControl from "../../channel/GroupControl.ts"
import { stallMs } from "../../group/StallDetector.ts"
import type { ExecutorWorker } from "../ExecutorWorker.ts"
import { GroupedInstance, type Options as MemberOptions } from "./GroupedInstance.ts"
import { GroupLink } from "./GroupLink.ts"
import * as GroupPolicy from "./GroupPolicy.ts"
import { LeakSuspects } from "./LeakSuspects.ts"

/** How long an unload may take beyond its grace period. The watchdog normally reports a stall much sooner. */
const unloadMarginMs = 10_000
/** How long the calls of a member that is out of memory may still take. */
const overLimitMs = 1000
/** An unloaded member's last lines arrive through another pipe. */
const lateLinesMs = 1000
/** A stalled process must not take CPU time from its successor, which has every member to load, unless a
 * neighbor still has a call to finish there. */
const stalledNice = 19
/** If the node needs memory, the process returns it whenever this much has been unloaded. That unload waits for it. */
const releaseMb = 8
const collectMs = 3000

interface Weighing {
  readonly member: GroupedInstance
  readonly detail: string
  peakMb: number
}

export interface Options {
  readonly worker: ExecutorWorker
  readonly softMb: number
  /** Makes the member's version run outside the group from now on. */
  readonly separate: (member: GroupedInstance, cause: Group.Cause, detail: string) => void
  /** Called when the process has failed, and no member is known to be the cause. */
  readonly onUnexplainedFailure: () => void
  /** Whether the node has no free memory. */
  readonly isShort: () => boolean
  /** Whether another process can take some of a busy one's members. */
  readonly canSplit: () => boolean
  /** Called when the members must start again, because the process has failed. */
  readonly onFailure: (failure: Pick<Group.Failure, "cause" | "members">) => void
  readonly onLine: (member: GroupedInstance | undefined, line: Control.Line) => void
}

/** The process can put anything at this path, so it is opened without following a link or waiting for a writer. */
const readMarker = (path: string): GroupControl.Marks | undefined => {
  const values = new Uint32Array(2)
  let file: number | undefined
  try {
    file = Fs.openSync(path, Fs.constants.O_NOFOLLOW | Fs.constants.O_NONBLOCK)
    const isWhole = Fs.readSync(file, values, 0, values.byteLength, 0) === values.byteLength
    const [member = GroupControl.noMember, started = 0] = values
    return isWhole ? { member, started } : undefined
  } catch {
    return undefined // The process has removed the file.
  } finally {
    if (file !== undefined) Fs.closeSync(file)
  }
}

export class GroupHost {
  readonly worker: ExecutorWorker
  /** The members' share of the event loop's time in the latest window. */
  share = 0
  /** True while it is too busy, and some of its members should start in another process. */
  isSplitting = false
  abortReason: Executor.ExitReason | undefined
  readonly #options: Options
  readonly #link: GroupLink
  readonly #members = new Map<number, GroupedInstance>()
  readonly #unloaded = new Map<number, GroupedInstance>()
  readonly #leakSuspects = new LeakSuspects()
  /** The member that is being restarted to see how much memory that frees. */
  #weighing: Weighing | undefined
  /** The last weighing, if it cleared its member, until the next report or unload. */
  #acquittal: Weighing | undefined
  #lastId = 0
  #suspect = GroupControl.noMember
  #liveMb = 0
  /** The memory of the members that have been unloaded since the process was last asked to return it. */
  #releasedMb = 0
  #isCollecting = false
  #collected = Promise.withResolvers<void>()
  /** The `weighed` field of the latest `Sizes` report. */
  #weighed = GroupControl.noMember
  #codeMb = 0
  #isOpen = true
  /** True once unloaded members hold so much memory that the others move to a new process. */
  #isClogged = false
  /** The names of the latest members to have been unloaded. */
  readonly #formerNames = new Map<number, string>()

  constructor(options: Options) {
    const worker = this.worker = options.worker
    this.#options = options
    this.#link = new GroupLink(worker)
    worker.onReport = (report) => this.#receive(report)
    worker.onEnding = (reason, hasExited) => this.#onEnding(reason, hasExited)
    void worker.retired.then(({ message }) => this.#close(message, undefined))
  }

  /** False once it takes no more calls. */
  get isOpen(): boolean {
    return this.#isOpen
  }

  get isFull(): boolean {
    return this.#isClogged || Math.max(this.#liveMb, this.#codeMb) > GroupPolicy.fullShare * this.#options.softMb
  }

  /** The estimated size of the members' code. */
  get codeMb(): number {
    return this.#codeMb
  }

  /** Whether some of its memory is about to be freed. */
  get isShrinking(): boolean {
    return this.#isCollecting || this.#weighing !== undefined ||
      this.#members.values().some((each) => each.isClosed && each.memoryMb >= releaseMb)
  }

  get size(): number {
    return this.#members.size
  }

  add(options: Pick<MemberOptions, "graceMs" | "spec" | "start">): GroupedInstance {
    const unload: MemberOptions["unload"] = (member, graceMs) => this.#unload(member, graceMs)
    const member = new GroupedInstance({ ...options, link: this.#link, member: ++this.#lastId, unload })
    this.#members.set(member.member, member)
    return member
  }

  /** Call it when a member has loaded. */
  count(member: GroupedInstance): void {
    this.#codeMb += member.codeMb
    void member.exited.then(() => this.#codeMb -= member.codeMb)
  }

  log({ member: id = GroupControl.noMember, ...line }: Control.Line): void {
    const member = this.#members.get(id) ?? this.#unloaded.get(id)
    if (member !== undefined || (id === GroupControl.noMember && line.work === undefined)) {
      this.#options.onLine(member, line)
    }
  }

  /** Kills the process. Its calls fail only once it has exited, when it is known which of them had started. */
  abort(reason: Executor.ExitReason): void {
    this.abortReason ??= reason
    this.worker.host.kill(reason)
  }

  /** Unloads all members, and resolves once the process has exited. */
  async stop(message: string): Promise<void> {
    this.#isOpen = false
    await Promise.all(this.#members.values().map((member) => member.stop(message)))
    this.worker.kill({ kind: "stopped", message })
    await this.worker.exited
  }

  async #unload(member: GroupedInstance, graceMs: number): Promise<void> {
    const { clock } = this.worker
    const { member: id } = member
    const withinMs = graceMs + (this.#isOpen ? unloadMarginMs : 0) + overLimitMs
    this.#acquittal = undefined
    this.#releasedMb += member.memoryMb
    const isNeeded = this.#isOpen && this.#releasedMb >= releaseMb && this.#options.isShort()
    const isWeighed = this.#weighing === undefined ? isNeeded : member === this.#weighing.member
    this.#isCollecting ||= isWeighed
    if (isWeighed) this.#releasedMb = 0
    const answer = await this.worker.ask({ _tag: "Unload", member: id, graceMs, isWeighed }, withinMs)
    const isUnloaded = answer !== undefined
    this.#members.delete(id)
    this.#link.backlogged.delete(member)
    this.#unloaded.set(id, member)
    Bounded.set(this.#formerNames, id, member.spec.name, GroupControl.maxListed)
    clock.setTimer(lateLinesMs, () => this.#unloaded.delete(id), { ref: false })
    if (!isUnloaded && this.#isOpen) this.worker.kill({ kind: "host-crash", message: "its process stopped responding" })
    if (this.#members.size > 0) {
      // An eviction that did not wait for its memory would be followed by many more.
      if (isNeeded) await Promise.race([this.#collected.promise, Clock.sleep(clock, collectMs, { ref: false })])
      return
    }
    this.#isOpen = false
    this.worker.kill({ kind: "stopped", message: "the group has no remaining members" })
    await this.worker.exited
  }

  #receive(report: GroupControl.Report): void {
    switch (report._tag) {
      case "Usage":
        return this.#onUsage(report)
      case "Sizes":
        return this.#onSizes(report)
      case "Running":
        this.worker.host.launcher.monitor?.wake()
        // A stalled process keeps its culprit.
        return void (this.#isOpen && (this.#suspect = report.member))
      case "Stalled":
        return this.#onStalled(report)
      case "PoolBlocked":
        return this.#onPoolBlocked(report)
      default: {
        const member = this.#members.get(report.member)
        return member === undefined || member.isClosed ? undefined : this.#onMisfit(member, report)
      }
    }
  }

  #onMisfit(member: GroupedInstance, report: Exclude<GroupControl.Report, { _tag: "Usage" | "Sizes" }>): void {
    const { separate } = this.#options
    if (report._tag === "Exited") {
      separate(member, "exit", `it called process.exit(${report.code})`)
      void member.retire({ kind: "crashed", message: `it exited with code ${report.code}`, exitCode: report.code })
    } else if (report._tag === "Threw") {
      separate(member, "exception", "it threw an uncaught exception")
      void member.retire({ kind: "crashed", message: report.message })
    } else {
      if (report._tag === "Unshareable") separate(member, "unshareable", report.message)
      if (report._tag === "Blocking") separate(member, "blocking", "it kept blocking the event loop")
      member.onSuperseded?.()
    }
  }

  #listServing(): ReadonlyArray<GroupedInstance> {
    return [...this.#members.values()].filter((member) => !member.isClosed && !member.isLoading)
  }

  #onUsage({ ms, shares, total }: GroupControl.Report & { readonly _tag: "Usage" }): void {
    const members = this.#listServing()
    const byId = new Map(shares)
    this.share = total
    for (const member of members) member.share = byId.get(member.member) ?? 0
    const relief = GroupPolicy.relieveLoad(members, { ms, total })
    for (const member of members) member.calls = 0
    this.isSplitting = relief._tag === "Split" && this.#options.canSplit()
    if (relief._tag === "None" || (relief._tag === "Split" && !this.isSplitting)) return
    for (const member of relief.members) {
      if (relief._tag === "Separate") this.#options.separate(member, relief.cause, relief.detail)
      member.onSuperseded?.()
    }
  }

  #onSizes(report: GroupControl.Report & { readonly _tag: "Sizes" }): void {
    const members = this.#listServing()
    const sizes = new Map(report.sizes)
    const guesses = new Map(report.guesses)
    this.#liveMb = report.total
    if (report.weighed !== this.#weighed) {
      this.#weighed = report.weighed
      this.#isCollecting = false
      this.#collected.resolve()
      this.#collected = Promise.withResolvers()
    }
    this.#weigh(report)
    this.#findStranded([...report.sizes, ...report.guesses.filter(([id]) => !this.#leakSuspects.isMisjudged(id))])
    const now = this.worker.clock.now()
    this.#leakSuspects.review(
      members.map(({ member, version }) => ({ version, mb: guesses.get(member) ?? 0 })),
      { now, totalMb: report.total }
    )
    for (const member of members) {
      member.dataMb = Math.max(0, (sizes.get(member.member) ?? 0) - member.codeMb)
      member.guessedMb = this.#leakSuspects.isCleared(member.version, now) ? 0 : guesses.get(member.member) ?? 0
    }
    // The memory of the members that are leaving is about to be freed.
    const leavingMb = this.#members.values().reduce((sum, each) => each.isClosed ? sum + each.memoryMb : sum, 0)
    const relief = GroupPolicy.relieveMemory(members, {
      totalMb: report.total - leavingMb,
      softMb: this.#options.softMb
    })
    if (relief._tag === "Split") {
      for (const member of relief.members) member.onSuperseded?.()
    }
    if (relief._tag === "Separate") {
      for (const member of relief.members) this.#expel(member, relief.detail)
    }
    if (relief._tag !== "Weigh" || this.#weighing !== undefined) return
    // A process ends with its last member, which has no neighbor to be confused with anyway.
    if (this.#members.size === 1) return this.#expel(relief.member, relief.detail)
    this.#weighing = { ...relief, peakMb: report.total }
    void relief.member.retire({ kind: "stopped", message: "it may be leaking memory" })
  }

  /** A version that has wrapped a shared function, as graceful-fs does, can never be freed. */
  #findStranded(sizes: ReadonlyArray<readonly [member: number, mb: number]>): void {
    const stranded = sizes.filter(([id]) => !this.#members.has(id) && !this.#unloaded.has(id))
    const mb = Math.round(stranded.reduce((sum, [, each]) => sum + each, 0))
    // One large size is more likely a wrong guess than a pile of versions.
    const largestMb = Math.max(0, ...stranded.map(([, each]) => each))
    if (mb - largestMb < GroupPolicy.maxStrandedMb || this.#isClogged || !this.#isOpen) return
    this.#isClogged = true
    const names = new Set(stranded.flatMap(([id, each]) => each < 1 ? [] : this.#formerNames.get(id) ?? []))
    const cause = `unloaded versions of ${[...names].slice(0, 5).join(", ") || "its members"} still hold ${mb} MiB`
    this.#options.onFailure({ cause, members: this.#members.size })
    for (const member of this.#listServing()) member.onSuperseded?.()
  }

  #expel(member: GroupedInstance, detail: string): void {
    this.#options.separate(member, "memory", detail)
    void member.retire({ kind: "out-of-memory", message: detail }, overLimitMs)
  }

  /** Blames the member that was restarted only if that has freed at least half of its estimated size. Its memory can
   * outlive the unload by a moment, so the watchdog's second measurement counts too. */
  #weigh({ isRecheck = false, total, weighed }: GroupControl.Report & { readonly _tag: "Sizes" }): void {
    const weighing = this.#weighing ?? (isRecheck ? this.#acquittal : undefined)
    this.#acquittal = undefined
    if (weighing === undefined) return
    const { detail, member } = weighing
    weighing.peakMb = Math.max(weighing.peakMb, total)
    if (weighed !== member.member) return
    this.#weighing = undefined
    if (weighing.peakMb - total < member.memoryMb / 2) {
      if (isRecheck) return
      this.#acquittal = weighing
      return this.#leakSuspects.clear(member, { now: this.worker.clock.now(), totalMb: total })
    }
    this.#options.separate(member, "memory", detail)
    for (const copy of this.#listServing()) if (copy.version === member.version) copy.onSuperseded?.()
  }

  #readMarks(): GroupControl.Marks | undefined {
    return readMarker(GroupControl.markerOf(this.worker.host.launcher.socketPath()))
  }

  /** Finds the member that is to blame for a failure. */
  #findCulprit(named: number): GroupedInstance | undefined {
    const id = named || (this.#readMarks()?.member ?? GroupControl.noMember)
    if (id === GroupControl.noMember) this.#options.onUnexplainedFailure()
    this.#suspect = id
    return this.#members.get(id) ?? this.#unloaded.get(id)
  }

  #onStalled({ isOutOfMemory, member, started }: GroupControl.Report & { readonly _tag: "Stalled" }): void {
    // Once it has a culprit, a stalled process is in no state to judge the other members.
    const isSettled = !this.#isOpen && this.#suspect !== GroupControl.noMember && member !== this.#suspect
    const culprit = isSettled ? undefined : this.#findCulprit(member)
    const detail = isOutOfMemory ? "it filled the heap" : `it blocked the event loop for over ${stallMs / 1000} s`
    if (culprit !== undefined) this.#options.separate(culprit, isOutOfMemory ? "memory" : "blocking", detail)
    if (isOutOfMemory) void culprit?.kill({ kind: "out-of-memory", message: detail }, 0)
    const cause = isOutOfMemory ? "its heap was full" : "its event loop was blocked"
    this.#close(cause, started)
    if (isOutOfMemory) this.worker.kill({ kind: "out-of-memory", message: cause })
    else if (this.#members.values().every((each) => each.member === this.#suspect || each.inflight === 0)) {
      this.worker.host.lowerPriority(this.worker, stalledNice)
    }
  }

  #onPoolBlocked({ member, started }: GroupControl.Report & { readonly _tag: "PoolBlocked" }): void {
    if (!this.#isOpen) return
    const culprit = this.#findCulprit(member)
    const detail = `it blocked the thread pool for over ${GroupControl.poolBlockedMs / 1000} s`
    if (culprit !== undefined) this.#options.separate(culprit, "unshareable", detail)
    const name = culprit?.spec.name ?? this.#formerNames.get(member) ?? "a former member"
    this.#close(`its thread pool was blocked by file or DNS operations of ${name}`, started)
  }

  /** Lets the members start again elsewhere. With `started`, it does not wait for calls that can be repeated. */
  #close(cause: string, started: number | undefined): void {
    if (!this.#isOpen) return
    this.#isOpen = false
    const members = [...this.#members.values()]
    this.#options.onFailure({ cause, members: members.length })
    for (const member of members) {
      member.displace("load")
      void member.retire({ kind: "stopped", message: `the group's process was replaced: ${cause}` })
    }
    if (started === undefined) return
    for (const member of members) {
      member.handBackUnread(started, "all")
      if (member.member !== this.#suspect) member.displace("reads")
    }
  }

  #onEnding(reason: Executor.ExitReason, hasExited: boolean): void {
    const marks = hasExited ? this.#readMarks() : undefined
    const isFailure = reason.kind !== "stopped"
    const culprit = !isFailure
      ? undefined
      : this.#isOpen
      ? this.#findCulprit(this.#suspect)
      : this.#members.get(this.#suspect)
    const members = [...this.#members.values()]
    if (this.#isOpen && isFailure) this.#options.onFailure({ cause: reason.message, members: members.length })
    if (this.#isOpen && culprit !== undefined) {
      const isMemory = reason.kind === "out-of-memory"
      const detail = `the group's process ${isMemory ? "ran out of memory" : "crashed"} while it was running`
      this.#options.separate(culprit, isMemory ? "memory" : "crash", detail)
    }
    this.#isOpen = false
    for (const member of members) {
      member.close(member === culprit || !isFailure ? reason : { kind: "stopped", message: reason.message })
      if (marks !== undefined) member.handBackUnread(marks.started, "writes")
      member.displace(member === culprit || !isFailure ? "load" : "all")
      void member.kill(reason, 0)
    }
  }
}
