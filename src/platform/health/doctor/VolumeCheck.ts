/** Reports volumes whose node is down, or whose snapshots have stopped. Each node reports the problems of its own volumes. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import { ClusterManager } from "../../../library/cluster/ClusterManager.ts"
import { iso } from "../../api/RolloutView.ts"
import * as OffsiteState from "../../backup/OffsiteState.ts"
import * as VolumeCopies from "../../volumes/VolumeCopies.ts"
import * as VolumePeers from "../../volumes/VolumePeers.ts"
import * as VolumeSettings from "../../volumes/VolumeSettings.ts"
import * as Check from "./Check.ts"

const check = "volumes"
/** A snapshot is overdue this long after two intervals have passed. */
const graceMs = 30 * 60_000

export const examine = Effect.gen(function*() {
  const view = yield* (yield* ClusterManager).view
  const volumes = yield* VolumePeers.all
  const down = volumes.filter(([, record]) => VolumePeers.ownerOf(view, record) === undefined)
  const stranded = yield* Effect.forEach(
    down,
    ([name, record]) =>
      Effect.map(VolumeCopies.newestIntact(record), (last): Check.Problem => ({
        check,
        subject: name,
        message: `the volume of ${name} is on ${record.node}, which is not running`,
        remedy: last === undefined
          ? "Start that node. No running node has a snapshot of the volume."
          : `Start that node. If it is gone for good, \`shoal volume restore ${name}\` returns to ${iso(last.at)}.`
      })),
    { concurrency: 8 }
  )
  const now = yield* Clock.currentTimeMillis
  const overdue = volumes.flatMap(([name, record]): Check.Results => {
    const { startedAt = now } = view.members.find(({ id }) => id === VolumePeers.ownerOf(view, record)) ?? {}
    const at = record.snapshots[0]?.at ?? now
    const isDue = now - Math.max(at, startedAt) > 2 * VolumeSettings.of(record).intervalMs + graceMs
    // Its node warns about a volume that is too large for snapshots.
    return !isDue || record.oversize !== undefined ? [] : [{
      check,
      subject: name,
      message: `the volume of ${name} has had no snapshot since ${iso(at)}`,
      remedy: `Run \`shoal volume snapshot ${name}\` to see why.`
    }]
  })
  if (stranded.length + overdue.length > 0 || volumes.length === 0) return [...stranded, ...overdue]
  return VolumePeers.nodesOf(view).length > 1
    ? [Check.pass(check, `${volumes.length} on running nodes`)]
    : [Check.warning(
      check,
      "one machine",
      "the snapshots are on the same machine as the volumes",
      (yield* OffsiteState.read).settings?.plan
        ? "Add a machine. Until then, losing this one loses the writes since the last off-site backup."
        : "Add a machine, or schedule backups with `shoal offsite enable`."
    )]
})
