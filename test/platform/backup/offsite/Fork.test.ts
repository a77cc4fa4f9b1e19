import { expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Lineage from "../../../../src/platform/backup/Lineage.ts"
import type { Stored } from "../../../../src/platform/backup/offsite/BackupPlan.ts"
import * as Fork from "../../../../src/platform/backup/offsite/Fork.ts"

/** Each letter is a backup, oldest first: shared, the cluster's own, its own but overdue (late), or a copy's. */
it.each(
  Object.entries({
    so: false,
    sc: true,
    c: true,
    soc: false,
    sco: false,
    scl: true,
    sclo: true,
    slc: false,
    socl: false
  })
)(
  "after the backups %s, the cluster is behind: %s",
  (letters, isBehind) => {
    const stored = letters.split("").map((writer, at): Stored => ({
      name: `${at}`,
      at: at + 1,
      writer,
      clusterId: "",
      mark: "verified"
    })).reverse()
    const lineageOf = (writers: string) =>
      Lineage.add(Lineage.empty, stored.filter(({ writer }) => writers.includes(writer)))
    const summaryOf = ({ at, writer }: Stored) =>
      Effect.succeed({
        createdAt: at,
        functions: [],
        volumes: [],
        gaps: [],
        lineage: lineageOf(`s${writer}`),
        ...writer === "l" && { wasOverdue: true as const }
      })

    expect(Effect.runSync(Fork.find(lineageOf("sol"), stored, summaryOf))?.ahead.writer).toBe(
      isBehind ? "c" : undefined
    )
  }
)
