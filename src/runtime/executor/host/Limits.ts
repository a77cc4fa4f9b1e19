/** The limits that V8 enforces on a handler, whether it runs in a worker thread or in a process of its own. PURE. */
import { heapSlack } from "./MemoryWatch.ts"

/** V8's limit on the stack of a main thread, and Node's for a worker thread. */
export const defaultStackKb = 984
const workerStackKb = 3904
/** The stack that native code may use beyond V8's limit. */
const nativeStackKb = 512

export const ofThread = (
  memoryMb: number
): { readonly maxOldGenerationSizeMb: number; readonly maxYoungGenerationSizeMb: number } => ({
  maxOldGenerationSizeMb: memoryMb + heapSlack / 2 ** 20,
  // By default, V8 lets each busy thread accumulate over 100 MiB of short-lived garbage, whatever its memory limit.
  maxYoungGenerationSizeMb: Math.min(192, 24 * Math.ceil(memoryMb / 128))
})

/** Returns the flags that give a process the same limits, as far as the system's limit on its stack allows. The
 * young generation is sized for a limit of `youngForMb`. */
export const toFlags = (memoryMb: number, systemStackKb: number, youngForMb = memoryMb): ReadonlyArray<string> => {
  const { maxOldGenerationSizeMb } = ofThread(memoryMb)
  const { maxYoungGenerationSizeMb } = ofThread(youngForMb)
  return [
    `--max-old-space-size=${maxOldGenerationSizeMb}`,
    `--max-semi-space-size=${maxYoungGenerationSizeMb / 3}`,
    `--stack-size=${Math.max(defaultStackKb, Math.min(workerStackKb, systemStackKb - nativeStackKb))}`
  ]
}
