import { expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Lineage from "../../../../src/platform/backup/Lineage.ts"
import type { Stored } from "../../../../src/platform/backup/offsite/BackupPlan.ts"
import * as Fork from "../../../../src/platform/backup/offsite/Fork.ts"

/** - `shared`: stored before the histories parted.
 * - `own`: stored by this cluster afterward.
 * - `overdue`: stored by this cluster as it booted, because a backup was overdue.
 * - `copy`: stored by a copy of this cluster. */
type Writer = "shared" | "own" | "overdue" | "copy"

/** The backups are listed oldest first. */
const cases: ReadonlyArray<readonly [backups: ReadonlyArray<Writer>, isBehind: boolean]> = [
  [["shared", "own"], false],
  [["shared", "copy"], true],
  [["copy"], true],
  [["shared", "own", "copy"], false],
  [["shared", "copy", "own"], false],
  [["shared", "copy", "overdue"], true],
  [["shared", "copy", "overdue", "own"], true],
  [["shared", "overdue", "copy"], false],
  [["shared", "own", "copy", "overdue"], false]
]

it.each(cases)(
  "after the backups %j, the cluster is behind: %s",
  (backups, isBehind) => {
    const stored = backups.map((writer, at): Stored => ({
      name: `${at}`,
      at: at + 1,
      writer,
      clusterId: "",
      mark: "verified"
    })).reverse()
    const lineageOf = (...writers: ReadonlyArray<string>) =>
      Lineage.add(Lineage.empty, stored.filter(({ writer }) => writers.includes(writer)))
    const summaryOf = ({ at, writer }: Stored) =>
      Effect.succeed({
        createdAt: at,
        functions: [],
        volumes: [],
        gaps: [],
        lineage: lineageOf("shared", writer),
        ...writer === "overdue" && { wasOverdue: true as const }
      })

    const fork = Effect.runSync(Fork.find(lineageOf("shared", "own", "overdue"), stored, summaryOf))
    expect(fork?.ahead.writer).toBe(isBehind ? "copy" : undefined)
  }
)
