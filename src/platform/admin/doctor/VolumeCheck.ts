/** Reports volumes whose node is down. Each node reports the problems of its own volumes. */
import * as Effect from "effect/Effect"
import { ClusterManager } from "../../../library/cluster/ClusterManager.ts"
import * as VolumePeers from "../../volumes/VolumePeers.ts"
import { iso } from "../RolloutView.ts"
import type * as Schemas from "../Schemas.ts"
import * as VolumeCopies from "../VolumeCopies.ts"

const check = "volumes"

export const examine = Effect.gen(function*() {
  const [view, volumes] = [yield* (yield* ClusterManager).view, yield* VolumePeers.all]
  const down = volumes.filter(([, record]) => VolumePeers.ownerOf(view, record) === undefined)
  const findings = yield* Effect.forEach(
    down,
    ([name, record]) =>
      Effect.map(VolumeCopies.newestAvailable(record), (last): Schemas.Finding => ({
        check,
        isWell: false,
        text: `the volume of ${name} is on ${record.node}, which is not running`,
        remedy: last === undefined
          ? "Start that node. No running node has a snapshot of the volume."
          : `Start that node. If it is gone for good, \`shoal volume restore ${name}\` returns to ${iso(last.at)}.`
      })),
    { concurrency: 8 }
  )
  if (findings.length > 0 || volumes.length === 0) return findings
  return VolumePeers.nodesOf(view).length > 1
    ? [{ check, isWell: true, text: `${volumes.length} on running nodes`, remedy: null }]
    : [{
      check,
      isWell: true,
      text: "the snapshots are on the same machine as the volumes",
      remedy: "Add a machine, or schedule backups with `shoal offsite enable`."
    }]
})
