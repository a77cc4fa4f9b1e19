/** Decides whether peers may take this member's word that another member is dead. PURE.
 *
 * A member that is missing its own probes may be the one with the bad link. It still marks a silent peer as dead in its own
 * table, or the last survivor of a cluster would wait forever. But it tells others only of a suspicion, which a healthy
 * peer can refute. A real crash is found no later, because every member that hears a suspicion runs its own timer.
 *
 * A receiver also checks a verdict, in `Rumor.verdict`. Withholding still prevents some false failures under heavy packet
 * loss, where that check fails too, and it protects the peers that have turned `askFirst` off.
 *
 * Invariants: M5 (at most one entry per table row). */
import * as Awareness from "./Awareness.ts"
import * as Members from "./Members.ts"
import type * as Message from "./Message.ts"

export interface Verdicts {
  /** By table row, the suspicion to send in place of a verdict. An entry applies only while its row has the same boot ID and
   * incarnation. */
  readonly withheld: Map<number, Message.Suspect>
}

export const make = (): Verdicts => ({ withheld: new Map() })

/** A single good probe can clear the health score, so a lone accuser must also have lost few of its recent probes. */
export const isReliable = (awareness: Awareness.Awareness, accusers: number): boolean => {
  const isConfirmed = accusers > 1
  return awareness.score === 0 && (isConfirmed || !Awareness.isLossy(awareness))
}

export const withhold = (self: Verdicts, row: number, suspicion: Message.Suspect): void => {
  self.withheld.set(row, suspicion)
}

/** The suspicion to send about a dead member, if its verdict is withheld. */
export const substitute = (self: Verdicts, table: Members.Members, row: number): Message.Suspect | undefined => {
  const suspicion = self.withheld.get(row)
  if (suspicion === undefined || Members.status(table, row) !== "dead") return undefined

  const isCurrent = suspicion.bootId === Members.identity(table, row).bootId &&
    suspicion.incarnation === Members.incarnation(table, row)
  return isCurrent ? suspicion : undefined
}
