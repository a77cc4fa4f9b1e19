/** Answers the requests of watches in virtual time. */
import * as KvLink from "../../contract/protocol/KvLink.ts"
import * as Rows from "../../platform/kv/database/Rows.ts"
import type { Row } from "../../platform/kv/KvSchemas.ts"
import * as Paths from "../../platform/kv/Paths.ts"
import { tooLarge } from "../../platform/kv/Waiters.ts"
import type * as Watch from "../../sdk/kv/Watch.ts"
import type { StoreFault } from "./Records.ts"
import type { Timeline } from "./Timeline.ts"

export interface Request extends Pick<Watch.Request, "version"> {
  readonly path: string
  readonly done: (result: Watch.Result) => void
  readonly drained: AbortSignal | undefined
  /** Returns the fault that the test has chosen for this read, if any. */
  readonly findFault: () => StoreFault | undefined
}

const patienceMs = 15_000

export class MemoryWaiters {
  readonly #timeline: Timeline
  readonly #get: (path: string) => Row | undefined
  /** Schedules another read for each waiting request, by path. */
  readonly #waiting = new Map<string, Set<() => void>>()

  constructor(timeline: Timeline, get: (path: string) => Row | undefined) {
    this.#timeline = timeline
    this.#get = get
  }

  wake(path: string): void {
    for (const schedule of this.#waiting.get(path) ?? []) schedule()
  }

  /** Has the waiting requests read again after the time for which a node would retry. */
  noteOutage(): void {
    if (this.#waiting.size === 0) return
    this.#timeline.world.after(patienceMs, () => [...this.#waiting.keys()].forEach((path) => this.wake(path)))
  }

  add(request: Request): () => void {
    const { done, drained, path } = request
    const { now, soon, world } = this.#timeline
    let cancelRead: (() => void) | undefined
    const schedule = (): void => {
      cancelRead?.()
      cancelRead = soon(read)
    }
    const remove = (): void => {
      cancelRead?.()
      drained?.removeEventListener("abort", schedule)
      if (waiting.delete(schedule) && waiting.size === 0) this.#waiting.delete(path)
    }
    const read = (): void => {
      const row = this.#get(path)
      const result = this.#findNews(request, row)
      if (result !== undefined) {
        remove()
        done(result)
      } else if (row !== undefined && row.expiresAt !== null) {
        cancelRead = world.after(row.expiresAt - now(), schedule)
      }
    }

    const waiting = this.#waiting.get(path) ?? new Set()
    this.#waiting.set(path, waiting.add(schedule))
    drained?.addEventListener("abort", schedule)
    schedule()
    return remove
  }

  #findNews({ drained, findFault, version }: Request, row: Row | undefined): Watch.Result | undefined {
    if (drained?.aborted === true && version !== undefined) return KvLink.ended

    const fault = findFault()
    if (fault !== undefined) return KvLink.failure(fault.code ?? "unavailable", "the test has made the store fail")

    const result = Rows.toResult(row, this.#timeline.now())
    if (result._tag !== "Found") return version === null ? undefined : { _tag: "Missing" }
    if (result.value.length > Paths.maxInlineBytes) return tooLarge
    return result.version === version ? undefined : result
  }
}
