/** Stands in for the `Timeout` of Node.js. */
import { AsyncResource } from "node:async_hooks"
import type { Timeline } from "./Timeline.ts"

export interface Owner {
  readonly timeline: Timeline
  readonly timers: Set<VirtualTimer>
}

/** Far above the IDs of real timers. */
let lastId = 2 ** 48

export class VirtualTimer {
  readonly #id = ++lastId
  readonly #owner: Owner
  readonly #delayMs: number
  readonly #fire: () => void
  #isReferenced = true
  #cancel: (() => void) | undefined
  #release: (() => void) | undefined

  constructor(owner: Owner, { delayMs, repeats = false }: { delayMs: number; repeats?: boolean }, run: () => void) {
    this.#owner = owner
    this.#delayMs = delayMs
    this.#fire = AsyncResource.bind(() => {
      if (repeats) this.refresh()
      else this.close()
      run()
    })
    this.refresh()
  }

  refresh(): this {
    const { timeline, timers } = this.#owner
    this.close()
    timers.add(this)
    this.#cancel = timeline.world.after(this.#delayMs, this.#fire)
    if (this.#isReferenced) this.#release = timeline.hold("waits")
    return this
  }

  close(): this {
    this.#owner.timers.delete(this)
    this.#cancel?.()
    this.#release?.()
    return this
  }

  /** Such a timer is usually a watchdog, so it does not show that its call is waiting for the time. */
  unref(): this {
    this.#isReferenced = false
    this.#release?.()
    return this
  }

  ref(): this {
    this.#isReferenced = true
    return this
  }

  [Symbol.toPrimitive](): number {
    return this.#id
  }

  hasRef(): boolean {
    return this.#isReferenced
  }
}
