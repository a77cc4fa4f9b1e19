/** Supervises one process of a group, and acts on its reports about its members.
 *
 * A process that has stalled keeps the calls that cannot be repeated, in case its event loop recovers. Its members start
 * again in another one. Invariants: F1, F2. */
import type * as Executor from "../../../../platform/functions/protocol/Executor.ts"
import type * as Group from "../../../../platform/functions/protocol/Group.ts"
import type * as Control from "../../channel/Control.ts"
import * as GroupControl from "../../channel/GroupControl.ts"
import { stallMs } from "../../group/StallDetector.ts"
import type { ExecutorWorker } from "../ExecutorWorker.ts"
import { GroupLink } from "./GroupLink.ts"
import * as GroupPolicy from "./GroupPolicy.ts"
import { MemberInstance, type Options as MemberOptions } from "./MemberInstance.ts"

/** How long an unload may take beyond its grace period. The watchdog normally reports a stall much sooner. */
const unloadMarginMs = 10_000
/** How long the calls of a member that is out of memory may still take. */
const overLimitMs = 1000
/** An unloaded member's last lines arrive through another pipe. */
const lateLinesMs = 1000

export interface Options {
  readonly worker: ExecutorWorker
  readonly softMb: number
  /** Makes the member's version run outside the group from now on. */
  readonly separate: (member: MemberInstance, cause: Group.Cause, detail: string) => void
  /** Whether another process can take some of a busy one's members. */
  readonly canSplit: () => boolean
  /** Called when the members must start again, because the process has failed. */
  readonly onFailure: (failure: Pick<Group.Failure, "cause" | "members">) => void
  readonly onLine: (member: MemberInstance | undefined, line: Control.Line) => void
}

export class GroupHost {
  readonly worker: ExecutorWorker
  /** The members' share of the event loop's time in the latest window. */
  share = 0
  /** True while it is too busy, and some of its members should start in another process. */
  isSplitting = false
  readonly #options: Options
  readonly #link: GroupLink
  readonly #members = new Map<number, MemberInstance>()
  readonly #unloaded = new Map<number, MemberInstance>()
  #lastId = 0
  #suspect = GroupControl.nobody
  #liveMb = 0
  #codeMb = 0
  #isOpen = true

  constructor(options: Options) {
    const worker = this.worker = options.worker
    this.#options = options
    this.#link = new GroupLink(worker)
    worker.onReport = (report) => this.#receive(report)
    worker.onEnding = (reason) => this.#onEnding(reason)
    void worker.retired.then(({ message }) => this.#close(message, undefined))
  }

  /** False once it takes no more calls. */
  get isOpen(): boolean {
    return this.#isOpen
  }

  get isFull(): boolean {
    return Math.max(this.#liveMb, this.#codeMb) > GroupPolicy.fullShare * this.#options.softMb
  }

  /** The estimated size of the members' code. */
  get codeMb(): number {
    return this.#codeMb
  }

  get size(): number {
    return this.#members.size
  }

  add(options: Pick<MemberOptions, "graceMs" | "spec" | "start">): MemberInstance {
    const unload: MemberOptions["unload"] = (member, graceMs) => this.#unload(member, graceMs)
    const member = new MemberInstance({ ...options, link: this.#link, member: ++this.#lastId, unload })
    this.#members.set(member.member, member)
    return member
  }

  /** Call it when a member has loaded. */
  count(member: MemberInstance): void {
    this.#codeMb += member.codeMb
    void member.exited.then(() => this.#codeMb -= member.codeMb)
  }

  log({ member: id = GroupControl.nobody, ...line }: Control.Line): void {
    const member = this.#members.get(id) ?? this.#unloaded.get(id)
    if (member !== undefined || id === GroupControl.nobody) this.#options.onLine(member, line)
  }

  /** Unloads all members, and resolves once the process has exited. */
  async stop(message: string): Promise<void> {
    this.#isOpen = false
    await Promise.all(this.#members.values().map((member) => member.stop(message)))
    this.worker.kill({ kind: "stopped", message })
    await this.worker.exited
  }

  async #unload(member: MemberInstance, graceMs: number): Promise<void> {
    const { member: id } = member
    const withinMs = graceMs + (this.#isOpen ? unloadMarginMs : 0) + overLimitMs
    const isUnloaded = await this.#link.ask({ _tag: "Unload", member: id, graceMs }, withinMs) !== undefined
    this.#members.delete(id)
    this.#link.backlogged.delete(member)
    this.#unloaded.set(id, member)
    setTimeout(() => this.#unloaded.delete(id), lateLinesMs).unref()
    if (!isUnloaded && this.#isOpen) this.worker.kill({ kind: "host-crash", message: "its process stopped responding" })
    if (this.#members.size > 0) return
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
        // A stalled process keeps its culprit.
        return void (this.#isOpen && (this.#suspect = report.member))
      case "Stalled":
        return this.#onStalled(report)
      default: {
        const member = this.#members.get(report.member)
        return member === undefined || member.isClosed ? undefined : this.#onMisfit(member, report)
      }
    }
  }

  #onMisfit(member: MemberInstance, report: Exclude<GroupControl.Report, { _tag: "Usage" | "Sizes" }>): void {
    const { separate } = this.#options
    if (report._tag === "Exited") {
      separate(member, "exit", `it called process.exit(${report.code})`)
      void member.retire({ kind: "crashed", message: `it exited with code ${report.code}`, exitCode: report.code })
    } else if (report._tag === "Threw") {
      separate(member, "exception", "it threw an uncaught exception")
      void member.retire({ kind: "crashed", message: report.message })
    } else {
      if (report._tag === "Unshareable") separate(member, "unshareable", report.message)
      else separate(member, "blocking", "it kept blocking the event loop")
      member.onSuperseded?.()
    }
  }

  #listServing(): ReadonlyArray<MemberInstance> {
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

  #onSizes({ sizes, total }: GroupControl.Report & { readonly _tag: "Sizes" }): void {
    const members = this.#listServing()
    const byId = new Map(sizes)
    // The memory of the members that are leaving is about to be freed.
    const leavingMb = sizes.reduce((sum, [id, mb]) => this.#members.get(id)?.isClosed === true ? sum + mb : sum, 0)
    this.#liveMb = total
    for (const member of members) member.dataMb = Math.max(0, (byId.get(member.member) ?? 0) - member.codeMb)
    const relief = GroupPolicy.relieveMemory(members, { totalMb: total - leavingMb, softMb: this.#options.softMb })
    if (relief._tag === "None") return
    for (const member of relief.members) {
      if (relief._tag === "Split") member.onSuperseded?.()
      else {
        this.#options.separate(member, relief.cause, relief.detail)
        void member.retire({ kind: "out-of-memory", message: relief.detail }, overLimitMs)
      }
    }
  }

  #onStalled({ isOutOfMemory, member: id, started }: GroupControl.Report & { readonly _tag: "Stalled" }): void {
    const suspect = this.#members.get(this.#suspect)
    const isSuspected = suspect !== undefined && (suspect.inflight > 0 || suspect.isLoading)
    const culprit = this.#members.get(id) ?? (id === GroupControl.nobody && isSuspected ? suspect : undefined)
    const detail = isOutOfMemory ? "it filled the heap" : `it blocked the event loop for over ${stallMs / 1000} s`
    this.#suspect = culprit?.member ?? GroupControl.nobody
    if (culprit !== undefined) this.#options.separate(culprit, isOutOfMemory ? "memory" : "blocking", detail)
    if (isOutOfMemory) void culprit?.kill({ kind: "out-of-memory", message: detail }, 0)
    const cause = isOutOfMemory ? "its heap was full" : "its event loop was blocked"
    this.#close(cause, started)
    if (isOutOfMemory) this.worker.kill({ kind: "out-of-memory", message: cause })
  }

  /** Lets the members start again elsewhere. With `started`, it does not wait for calls that can be repeated. */
  #close(cause: string, started: number | undefined): void {
    if (!this.#isOpen) return
    this.#isOpen = false
    const members = [...this.#members.values()]
    this.#options.onFailure({ cause, members: members.length })
    for (const member of members) {
      if (member.isLoading) member.handBack({ isCulprit: false })
      void member.retire({ kind: "stopped", message: `the group's process was replaced: ${cause}` })
    }
    if (started === undefined) return
    for (const member of members) member.handBack({ isCulprit: member.member === this.#suspect, started })
  }

  #onEnding(reason: Executor.ExitReason): void {
    const isFailure = reason.kind !== "stopped"
    const culprit = isFailure ? this.#members.get(this.#suspect) : undefined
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
      member.handBack({ isCulprit: member === culprit || !isFailure })
      void member.kill(reason, 0)
    }
  }
}
