/** Replaces a pool's instances without losing a call.
 *
 * The old instances keep serving while their replacements start, for at most `overlapMs`. They stop receiving calls
 * even if the replacements fail to start. After that, new calls queue while the old instances finish their work. */
import * as Clock from "../../../library/os/Clock.ts"
import type { Slot } from "./Slot.ts"

const overlapMs = 1500
const pollMs = 100

export interface Options {
  readonly clock: Clock.Clock
  readonly slots: ReadonlyArray<Slot>
  /** Whether the old and new instances may receive calls at the same time. */
  readonly overlaps: boolean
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
  while (slot.ended === undefined && slot.inflight + slot.connections > 0) await pause()
  const deadline = clock.now() + timeoutMs
  while (slot.ended === undefined && clock.now() < deadline && !await slot.instance.isIdle(pollMs)) await pause()
  if (slot.ended === undefined) await slot.instance.stop("replaced")
}

export const run = async ({ clock, overlaps, remove, slots, start, timeoutMs }: Options): Promise<void> => {
  const outdated = slots.filter((slot) => !slot.outdated)
  await Promise.all(outdated.map(async (slot) => {
    slot.outdated = true
    const started = slot.surplus ? undefined : start()
    if (overlaps) await Promise.race([started, Clock.sleep(clock, overlapMs, { ref: false })])
    remove(slot)
    await drain(clock, slot, timeoutMs)
  }))
}
