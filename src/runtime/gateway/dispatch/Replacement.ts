/** Replaces a pool's instances without losing a call.
 *
 * The old instances keep serving while their replacements start, for at most `servesMs`. They stop receiving calls
 * even if the replacements fail to start. After that, new calls queue while the old instances finish their work. */
import * as Clock from "../../../library/os/Clock.ts"
import type { Slot } from "./Slot.ts"

export const overlapMs = 1500
const pollMs = 100

export interface Options {
  readonly clock: Clock.Clock
  readonly slots: ReadonlyArray<Slot>
  /** How long the old instances may receive calls while the new ones start. */
  readonly servesMs: number
  /** How long to wait for background work after an instance's last call. */
  readonly timeoutMs: number
  /** Starts one instance. Never rejects. */
  readonly start: () => Promise<unknown>
  /** Stops sending calls to an instance. */
  readonly remove: (slot: Slot) => void
}

export const drain = async (clock: Clock.Clock, slot: Slot, timeoutMs: number): Promise<void> => {
  const pause = () => Clock.sleep(clock, pollMs, { ref: false })
  // Calls and connections have their own deadlines.
  while (!slot.hasEnded && slot.inflight + slot.connections > 0) await pause()
  const deadline = clock.now() + timeoutMs
  while (!slot.hasEnded && clock.now() < deadline && !await slot.instance.isIdle(pollMs)) await pause()
  if (!slot.hasEnded) await slot.instance.stop("replaced")
}

export const run = async ({ clock, remove, servesMs, slots, start, timeoutMs }: Options): Promise<void> => {
  const outdated = slots.filter((slot) => slot.use !== "outdated")
  await Promise.all(outdated.map(async (slot) => {
    slot.changeUse("outdated")
    const started = slot.use === "surplus" ? undefined : start()
    if (servesMs > 0) await Promise.race([started, Clock.sleep(clock, servesMs, { ref: false })])
    remove(slot)
    await drain(clock, slot, timeoutMs)
  }))
}
