/** Sends an instance's watch requests to its gateway. They have a connection of their own, and count toward no limit of
 * `Client`, because each may wait for hours. */
import type * as KvLink from "../../contract/protocol/KvLink.ts"
import { Lane } from "./Client.ts"
import type { Credentials } from "./Connection.ts"
import type * as Watch from "./Watch.ts"
import { noValue } from "./Wire.ts"

/** The heads on that connection. A canceled `Await` is answered with `Ended`, and so is its `Cancel`. */
export type Head =
  | KvLink.Await & { readonly watch: number }
  /** The key keeps it behind its `Await` in a backlog. */
  | { readonly _tag: "Cancel"; readonly key: string; readonly watch: number }

export class WatchClient {
  readonly #lane: Lane<Head, Watch.Result>
  #count = 0

  constructor(credentials: Credentials) {
    this.#lane = new Lane(credentials, Infinity)
  }

  get isBusy(): boolean {
    return this.#lane.isBusy
  }

  close(): void {
    this.#lane.close()
  }

  sourceOf(binding: string): Watch.Source["awaitChange"] {
    return (request, done) => {
      this.#count++
      const watch = this.#count
      let isCanceled = false
      // A full queue answers at once.
      const settle = (result: Watch.Result): void => queueMicrotask(() => isCanceled || done(result))
      this.#lane.send({ _tag: "Await", namespace: binding, ...request, watch }, noValue, settle)
      return () => {
        isCanceled = true
        // If this fails, so has the connection, which cancels all of its requests.
        this.#lane.send({ _tag: "Cancel", key: request.key, watch }, noValue, () => {})
      }
    }
  }
}
