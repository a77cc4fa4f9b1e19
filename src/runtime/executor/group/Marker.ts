/** Keeps two numbers in a file, where the node finds them after a crash or during a block in native code.
 *
 * One is the latest call that must not be repeated, which tells the node that the later ones never started. The other is
 * the running member. That takes a hook on every callback and promise, so only the successor of a process that failed
 * for an unknown reason records it, and only for a while. */
import * as AsyncHooks from "node:async_hooks"
import { openSync, rmSync, writeSync } from "node:fs"
import * as GroupControl from "../channel/GroupControl.ts"
import * as FunctionScope from "../guest/FunctionScope.ts"

/** A member may replace the originals. */
const write = writeSync
const remove = rmSync

export class Marker {
  readonly #path: string
  /** See `GroupControl.Marks`. */
  readonly #values = new Uint32Array(2)
  #file: number | undefined
  #isFollowing = false

  constructor(socketPath: string) {
    this.#path = GroupControl.markerOf(socketPath)
    this.#file = openSync(this.#path, "w")
    this.#save()
  }

  /** Records the running member for `ms`. */
  follow(ms: number): void {
    const hook = AsyncHooks.createHook({ before: () => this.update(), after: () => this.update(GroupControl.noMember) })
      .enable()
    this.#isFollowing = true
    setTimeout(() => {
      hook.disable()
      this.update()
      this.#isFollowing = false
    }, ms).unref()
  }

  update(member?: number): void {
    if (!this.#isFollowing) return
    const id = member ?? FunctionScope.current()?.id ?? GroupControl.noMember
    if (id === this.#values[0]) return
    this.#values[0] = id
    this.#save()
  }

  /** Call it before a call starts that must not be repeated. */
  noteWrite(stream: number): void {
    this.#values[1] = stream
    this.#save()
  }

  #save(): void {
    try {
      if (this.#file !== undefined) write(this.#file, this.#values, 0, this.#values.byteLength, 0)
    } catch {
      // The disk is full. Without the file, the node assumes that every call has started.
      this.#file = undefined
      remove(this.#path, { force: true })
    }
  }
}
