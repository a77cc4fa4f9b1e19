/** Keeps the running member's ID in a file, so that the node can find it after a crash or during a block in native code.
 *
 * That takes a hook on every callback and promise, so only the successor of a process that failed for an unknown reason
 * does it, and only for a while. */
import * as AsyncHooks from "node:async_hooks"
import { closeSync, openSync, writeSync } from "node:fs"
import * as GroupControl from "../channel/GroupControl.ts"
import * as FunctionScope from "../guest/FunctionScope.ts"

/** A member may replace the original. */
const write = writeSync

export class Marker {
  readonly #id = new Uint32Array(1)
  #file: number | undefined

  start(socketPath: string, ms: number): void {
    const file = this.#file = openSync(GroupControl.markerOf(socketPath), "w")
    const hook = AsyncHooks.createHook({ before: () => this.update() }).enable()
    setTimeout(() => {
      hook.disable()
      this.update()
      this.#file = undefined
      closeSync(file)
    }, ms).unref()
  }

  update(id = FunctionScope.current()?.id ?? GroupControl.nobody): void {
    if (this.#file === undefined || id === this.#id[0]) return
    this.#id[0] = id
    try {
      write(this.#file, this.#id, 0, this.#id.byteLength, 0)
    } catch {
      // On a full disk, the node finds no member to blame. An error in a hook would end the running member.
    }
  }
}
