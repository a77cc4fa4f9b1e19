/** Writes a key that expires during the run, renews it, and checks that it lasts as long as it should. */
import type * as KvLink from "../../../src/contract/protocol/KvLink.ts"
import type { Outcome } from "../../../src/platform/kv/Client.ts"
import { encode, type KvCluster } from "./KvCluster.ts"

/** Runs an operation on any node. It calls `done` only if the outcome is known. */
export type Run = (operation: KvLink.Operation, done: (result: Outcome) => void) => void

/** Outside the checked namespace. */
const namespace = "leases"
/** The store's time follows clocks that differ a little. */
const slackMs = 500

export const follow = ({ world }: KvCluster, key: string, run: Run, report: (violation: string) => void): void => {
  const ttlMs = Math.round(1000 + 4000 * world.random())

  /** The lifetime began between `from` and `to`. */
  const visit = (from: number, to: number): void => {
    const began = world.now
    const operation = world.random() < 0.6
      ? { _tag: "Touch", namespace, key, ttlMs } as const
      : { _tag: "Get", namespace, key, isConsistent: true } as const
    run(operation, ({ _tag }) => {
      const lifetime = `a lifetime of ${ttlMs} ms from ${from} to ${to}`
      if (_tag === "Missing" && world.now < from + ttlMs - slackMs) {
        report(`[lifetime] ${key} is gone within ${lifetime}`)
      }
      if (_tag === "Missing" || _tag === "Failure") return

      if (began > to + ttlMs + slackMs) report(`[lifetime] ${key} has outlasted ${lifetime}`)
      else if (_tag === "Written") wait(began, world.now)
      else wait(from, to)
    })
  }
  const wait = (from: number, to: number) => world.after(1.5 * ttlMs * world.random(), () => visit(from, to))

  const began = world.now
  run(
    { _tag: "Put", namespace, key, ttlMs, value: encode("") },
    ({ _tag }) => _tag === "Written" && wait(began, world.now)
  )
}
