/** Tells whether a history of backups has fallen behind another, as after a machine returns to an earlier image.
 *
 * The time of a backup is not the age of its data. A history that has stored nothing since the two parted cannot be told
 * from one that went back in time, so only the operator can choose. */
import * as Effect from "effect/Effect"
import * as Lineage from "../Lineage.ts"
import type { Stored } from "./BackupPlan.ts"
import type { Summary } from "./Summary.ts"

export interface Fork {
  /** The newest backup of the other history. */
  readonly ahead: Stored
  /** The last backup that both histories have, unless it has been deleted. */
  readonly base: Stored | undefined
}

/** Each one costs a download of its mark. */
const maxExamined = 20

/** `stored` has the backups with one cluster ID, newest first. */
export const find = Effect.fnUntraced(function*<E>(
  lineage: Lineage.Lineage,
  stored: ReadonlyArray<Stored>,
  summaryOf: (backup: Stored) => Effect.Effect<Summary | undefined, E>
): Effect.fn.Return<Fork | undefined, E> {
  const marked = stored.filter(({ mark }) => mark !== undefined)
  const { foreign = [], own = [] } = Object.groupBy(
    marked,
    (each) => Lineage.includes(lineage, each) ? "own" : "foreign"
  )
  const tips = [...Map.groupBy(foreign, ({ writer }) => writer).values()].flatMap((group) => group.slice(0, 1))

  for (const ahead of tips.slice(0, maxExamined)) {
    // Without its mark, a backup may descend from any earlier one.
    const theirs = (yield* summaryOf(ahead))?.lineage ?? { writers: {}, inheritedUntil: ahead.at }
    const first = own.findLast((each) => !Lineage.includes(theirs, each))
    // An image whose backup is overdue stores its old data as it boots, which shows no life of its own.
    const isBehind = first === undefined || (first.at > ahead.at && (yield* summaryOf(first))?.wasOverdue === true)
    if (isBehind) return { ahead, base: own.find((each) => Lineage.includes(theirs, each)) }
  }
  return undefined
})

export const describe = ({ ahead, base }: Fork): string =>
  `the backups have two histories${base === undefined ? "" : `, which parted after ${base.name}`}. ` +
  `If the machine returned to an earlier image, ${ahead.name} has the newer data`
