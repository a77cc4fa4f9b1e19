/** Keeps `process.nextTick` fast in a thread that has been idle.
 *
 * Node.js creates an object for each tick. If a garbage collection finds none of them alive, V8 discards their hidden
 * class, and creates all later ones on a path that is about five times slower. Streams use several ticks per call. */
import { executionAsyncResource } from "node:async_hooks"
import process from "node:process"

const retained: Array<object> = []

/** Keeps one tick object alive. Call it once, when the thread starts. */
export const retain = (): void => process.nextTick(() => retained.push(executionAsyncResource()))
