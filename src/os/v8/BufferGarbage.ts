/** Keeps the short-lived buffers of a bulk transfer from causing major garbage collections.
 *
 * Buffers live outside the heap, so they do not fill the young generation, but they count toward the old one's limit.
 * On a small machine, that limit is a few megabytes above the live heap, and a transfer would spend most of its CPU time
 * marking the same objects. While one runs, the limit is therefore raised, and minor collections free the buffers. */
import * as V8 from "node:v8"
import * as GarbageCollector from "./GarbageCollector.ts"

const MiB = 1024 * 1024
/** More than a transfer has in flight, because a buffer that survives two collections needs a major one. */
const stepBytes = 4 * MiB
/** `headroom` is for the copies that the network layers make of one step's bytes. The data in flight survives minor
 * collections, so the young generation grows to its limit unless `youngGrowth` is 1. */
const modes = { fast: { headroom: 64 * MiB, youngGrowth: 2 }, lean: { headroom: 24 * MiB, youngGrowth: 1 } }
/** V8 gives a large heap enough room by itself. */
const minGrowthPercent = 30
const quietMs = 5000

let pendingBytes = 0
/** Set while the limit is raised. */
let quiet: NodeJS.Timeout | undefined

const raiseLimit = ({ headroom, youngGrowth }: typeof modes.fast): NodeJS.Timeout => {
  const percent = Math.round(100 * headroom / V8.getHeapStatistics().used_heap_size)
  if (percent >= minGrowthPercent) V8.setFlagsFromString(`--heap-growing-percent=${percent}`)
  V8.setFlagsFromString(`--semi-space-growth-factor=${youngGrowth}`)
  return setTimeout(() => {
    quiet = undefined
    V8.setFlagsFromString("--heap-growing-percent=0 --semi-space-growth-factor=2")
  }, quietMs).unref()
}

/** Like `add`, for a worker thread. It leaves the limit alone, because all threads share that setting. */
export const addInWorker = (bytes: number): void => {
  if ((pendingBytes += bytes) < stepBytes) return
  pendingBytes = 0
  GarbageCollector.collect({ type: "minor" })
}

const record = (bytes: number, mode: typeof modes.fast): void => {
  if ((pendingBytes += bytes) < stepBytes) return
  pendingBytes = 0
  quiet = quiet?.refresh() ?? raiseLimit(mode)
  GarbageCollector.collect({ type: "minor" })
}

/** Records that this many bytes have passed through buffers that will soon be garbage. */
export const add = (bytes: number): void => record(bytes, modes.fast)

/** Like `add`, but spends more CPU time to keep the heap small. */
export const addLean = (bytes: number): void => record(bytes, modes.lean)
