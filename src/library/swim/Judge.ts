/** Turns silence into verdicts: a failed probe into a suspicion, and an expired suspicion into a failure. It runs only
 * once the received packets have been processed, because one of them may be the missing response. PURE. */
import type * as Core from "./Core.ts"
import * as Members from "./Members.ts"
import * as Outgoing from "./Outgoing.ts"
import * as Probe from "./Probe.ts"
import * as Recovery from "./Recovery.ts"
import * as RollCall from "./RollCall.ts"
import * as Rumor from "./Rumor.ts"
import * as Spread from "./Spread.ts"
import type * as SuspicionState from "./state/SuspicionState.ts"
import * as Suspicion from "./Suspicion.ts"
import * as Verdicts from "./Verdicts.ts"

/** Whether a probe or a suspicion waits for a verdict. */
export const hasPendingVerdicts = ({ probing, suspicions }: Core.Core): boolean =>
  probing.overdue.length > 0 || suspicions.expired.length > 0

export const hasWork = (core: Core.Core): boolean => hasPendingVerdicts(core) || core.rollCalls.current?.due === true

export const run = (core: Core.Core): void => {
  if (!hasWork(core)) return

  // These suspicions were waiting for a roll call, which has now ended.
  const released = RollCall.advance(core)

  const deadBefore = Members.deadCount(core.table)
  Probe.judge(core, RollCall.start)
  if (Members.deadCount(core.table) > deadBefore) Recovery.retryFailedSoon(core)

  for (const suspicion of [...released, ...Suspicion.takeExpired(core)]) {
    // If we have left the cluster, suspicions wait until we rejoin.
    if (core.status === "left" || !Suspicion.isStillExpired(core, suspicion)) continue
    if (!released.includes(suspicion) && RollCall.postpone(core, suspicion)) continue
    declareDead(core, suspicion)
  }
}

/** Handles a refused stream. If it was checking a peer's verdict, the suspect has exited, and cannot refute anything. */
export const onRefused = (core: Core.Core, seq: number): void => {
  const suspicion = core.suspicions.byRow.values().find(({ verdictSeq }) => verdictSeq === seq)
  if (suspicion === undefined || core.status === "left") return

  Rumor.claim(core, Suspicion.message(core, suspicion), "dead", { spread: true })
  Recovery.retryFailedSoon(core)
}

/** Declares a suspect dead, and sends peers either that verdict or the suspicion. */
const declareDead = (core: Core.Core, suspicion: SuspicionState.Suspicion): void => {
  const { row } = suspicion
  const accusation = Suspicion.message(core, suspicion)
  if (!core.params.askFirst || Verdicts.isReliable(core.awareness, suspicion.accusers.length)) {
    Rumor.claim(core, accusation, "dead", { spread: true })
  } else {
    Rumor.presumeDead(core, row, accusation)
    Spread.update(core, accusation.id, accusation)
  }

  Outgoing.sendToAll(core, Rumor.stateOf(core, row))
  Recovery.retryFailedSoon(core)
}
