/** Measures how long the primary waits for each holder to sync a batch, including the network. PURE. */
import { median } from "./Contacts.ts"
import type { Latency } from "./KvSchemas.ts"

/** Samples are spaced, so that a burst of batches during one hiccup cannot fill the window. */
const sampleIntervalMs = 1000
const samples = { min: 7, max: 15 }

const slow = { minMs: 100, factor: 10 }

const upperQuartile = (values: ReadonlyArray<number>): number =>
  values.toSorted((a, b) => b - a)[values.length >> 2] ?? 0

export class Latencies {
  readonly #byNode = new Map<string, { readonly at: number; readonly recent: ReadonlyArray<number> }>()

  record(node: string, { began, now }: { readonly began: number; readonly now: number }): void {
    const last = this.#byNode.get(node)
    if (last !== undefined && now < last.at + sampleIntervalMs) return
    this.#byNode.set(node, { at: now, recent: [...last?.recent ?? [], now - began].slice(-samples.max) })
  }

  /** Returns the medians of the holders that have enough samples. */
  list(): ReadonlyArray<Latency> {
    return [...this.#byNode].filter(([, { recent }]) => recent.length >= samples.min)
      .map(([node, { recent }]) => ({ node, ms: median(recent) ?? 0, highMs: upperQuartile(recent) }))
  }
}

/** Returns the holder that is far slower than all the others. That takes at least two others, because the primary's own
 * latency includes no network. When all disks slow down together, one median rises a sample before the rest, so it is
 * compared with the others' upper quartiles. */
export const findSlow = (latencies: ReadonlyArray<Latency>): string | undefined => {
  const [slowest, ...others] = latencies.toSorted((a, b) => b.ms - a.ms)
  if (slowest === undefined || others.length < 2) return undefined

  const usualMs = Math.max(...others.map(({ highMs }) => highMs))
  return slowest.ms >= Math.max(slow.minMs, slow.factor * usualMs) ? slowest.node : undefined
}
