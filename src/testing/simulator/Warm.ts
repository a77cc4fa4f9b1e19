/** Builds an already converged cluster by copying member tables instead of simulating joins. PURE. */
import * as Identities from "../../library/swim/Identities.ts"
import * as Members from "../../library/swim/Members.ts"
import * as Params from "../../library/swim/Params.ts"
import * as Prng from "../../library/swim/Prng.ts"
import * as Recovery from "../../library/swim/Recovery.ts"
import type * as Swim from "../../library/swim/Swim.ts"

/** Marks every member alive in every table. The members must share an identity store and must not have run yet. */
export const fill = (machines: ReadonlyArray<Swim.Swim>): void => {
  const [first] = machines
  if (first === undefined) return
  const { identities } = first.table
  const random = Prng.make(1)
  // Use the same time base as the members' tables, since timestamps are copied verbatim.
  const { tombstoneRetention: history } = first.params
  const all = Members.make({ now: first.now, identities, capacity: machines.length, history })
  const rows = machines.map(({ self: identity }) =>
    Members.put(all, { identity, incarnation: 0, status: "alive", since: first.now }, random)
  )
  for (const row of rows) Identities.count(identities, Members.record(all, row), machines.length)
  for (const [index, machine] of machines.entries()) {
    const { table } = machine
    table.entries = all.entries.slice()
    table.order = all.order.slice()
    table.active = all.active
    table.size = all.size
    table.sum = all.sum
    table.high = all.high
    table.counts[0] = all.active
    Members.remove(table, rows[index] ?? 0)
    settle(machine)
  }
}

/** Puts a member in steady state and schedules its next state exchange at a random point in the push-pull interval. */
const settle = (machine: Swim.Swim): void => {
  machine.joining.hasJoined = true
  machine.joining.isRanked = true
  machine.recovery.tableVersion = machine.table.version
  machine.recovery.changedAt = machine.now - 60_000
  machine.recovery.pushPullAt = Infinity
  const every = Params.pushPullEvery(machine.params, machine.table.active + 1)
  Recovery.schedulePushPull(machine, every * Prng.float(machine.random))
}
