/** Informs the watchdog from inside a group's event loop.
 *
 * The inspector interrupts the running code to call `sample` and `census`, even in an endless loop. They must therefore
 * change no state but their own. */
import * as AsyncHooks from "node:async_hooks"
import * as V8 from "node:v8"
import * as GroupControl from "../channel/GroupControl.ts"
import * as FunctionScope from "../guest/FunctionScope.ts"
import { Activity } from "./Activity.ts"
import * as GroupedFunction from "./GroupedFunction.ts"
import type { Allocations, Limits } from "./MemoryLedger.ts"
import type { Sample } from "./StallDetector.ts"

export const key = "shoal.group.probe"
const MiB = 1024 * 1024
const maxMetered = 16_384

/** A member may replace the original. */
const { setImmediate: afterTurn } = globalThis

export interface Census {
  readonly heapMb: number
  readonly buffersMb: number
  /** The estimated size of all members' code. */
  readonly codeMb: number
  readonly allocations: Allocations
  readonly limits: Limits
}

export class Probe {
  readonly activity = new Activity()
  readonly #listMembers: () => Iterable<GroupedFunction.GroupedFunction>
  #isRunning = false
  #codeMb = 0
  readonly #allocations = new Map<number, { heapMb: number; buffersMb: number }>()
  /** The member that has been running since `#last` was measured. */
  #runner = GroupControl.noMember
  #last = { heapMb: 0, buffersMb: 0 }
  #isMetering = false
  #isCharging = false
  readonly #hook = AsyncHooks.createHook({
    before: () => this.enter(GroupedFunction.current()),
    after: () => this.enter(undefined)
  })

  constructor(listMembers: () => Iterable<GroupedFunction.GroupedFunction>) {
    this.#listMembers = listMembers
  }

  /** Call it before a member's code runs. This is on the hot path. */
  noteRunning(): void {
    if (this.#isRunning) return
    this.#isRunning = true
    this.activity.begin()
    FunctionScope.run(undefined, () => afterTurn(this.#endTurn))
  }

  readonly #endTurn = (): void => {
    this.#isRunning = false
    const { external_memory, used_heap_size } = V8.getHeapStatistics()
    this.activity.noteMemory((used_heap_size + external_memory) / MiB)
    this.activity.end()
  }

  sample(): Sample {
    const member = GroupedFunction.current()
    if (!this.#isMetering) this.#runner = member?.id ?? GroupControl.noMember
    const { buffersMb, heapMb } = this.#charge()
    const youngBytes = V8.getHeapSpaceStatistics().find((space) => space.space_name === "new_space")?.space_used_size
    const usedMb = heapMb + buffersMb - (youngBytes ?? 0) / MiB
    this.activity.noteMemory(usedMb)
    return {
      member: member?.id ?? GroupControl.noMember,
      isLoading: member?.isLoading === true,
      limitMb: member?.start.memoryMb ?? 0,
      turn: performance.nodeTiming.uvMetricsInfo.loopCount,
      usedMb
    }
  }

  /** Call it right after a full garbage collection. */
  census(): Census {
    const used = this.#charge()
    const allocations = [...this.#allocations].map(([member, amounts]) => ({ member, ...amounts }))
    this.#allocations.clear()
    const limits = [...this.#listMembers()].map(({ id, start }) => [id, start.memoryMb] as const)
    return { ...used, codeMb: this.#codeMb, allocations, limits }
  }

  /** Makes the next audit due, and lets it say that it follows a member's unload. */
  weigh(member: number): void {
    this.activity.noteWeighed(member)
    this.noteRunning()
  }

  resize(mb: number): void {
    this.#codeMb += mb
  }

  /** Measures the allocations of every callback. That slows the group down, so it is done only while memory grows. */
  meter(isMetering: boolean): void {
    this.#isMetering = isMetering
    this.#runner = GroupControl.noMember
    if (isMetering) this.#hook.enable()
    else this.#hook.disable()
  }

  /** Charges the allocations of `job` to a member, even while callbacks are not being measured. */
  measure<A>(member: GroupedFunction.GroupedFunction, job: () => A): A {
    this.#charge()
    this.#runner = member.id
    try {
      return job()
    } finally {
      this.#charge()
      if (!this.#isMetering) this.#runner = GroupControl.noMember
    }
  }

  enter(member: GroupedFunction.GroupedFunction | undefined): void {
    const id = member?.id ?? GroupControl.noMember
    if (!this.#isMetering || id === this.#runner) return
    this.#charge()
    this.#runner = id
  }

  #charge(): { readonly heapMb: number; readonly buffersMb: number } {
    const last = this.#last
    if (this.#isCharging) return last
    this.#isCharging = true
    const { external_memory, used_heap_size } = V8.getHeapStatistics()
    const now = this.#last = { heapMb: used_heap_size / MiB, buffersMb: external_memory / MiB }
    if (this.#runner !== GroupControl.noMember && this.#allocations.size < maxMetered) {
      const amounts = this.#allocations.get(this.#runner) ?? { heapMb: 0, buffersMb: 0 }
      amounts.heapMb += Math.max(0, now.heapMb - last.heapMb)
      amounts.buffersMb += Math.max(0, now.buffersMb - last.buffersMb)
      this.#allocations.set(this.#runner, amounts)
    }
    this.#isCharging = false
    return now
  }
}
