/** Checks that no accepted job is lost: `npm run bench -- job-durability [--jobs N --only NAME,NAME]`. Each scenario
 * enqueues N jobs on a cluster of three nodes. Planned operations must not run any job twice. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import process from "node:process"
import { parseArgs } from "node:util"
import { LocalPostgres } from "../../platform/jobs/store/LocalPostgres.ts"
import { crash, JobTrial, replaceAll, type Result, urlsOf, wipeAll } from "../../system/e2e/JobTrial.ts"
import { LocalCluster } from "../../system/e2e/LocalCluster.ts"
import { Trial } from "../../system/e2e/UpgradeTrial.ts"
import * as Programs from "../../tools/Programs.ts"

const { values } = parseArgs({ options: { jobs: { type: "string", default: "10000" }, only: { type: "string" } } })

const measure = async (
  urls: () => ReadonlyArray<string>,
  disrupt: () => Promise<void>,
  delay = "3s"
): Promise<Result> => {
  const trial = new JobTrial(urls)
  try {
    await trial.start()
    return await trial.run({ jobs: Number(values.jobs), delay }, disrupt)
  } finally {
    trial.stop()
  }
}

const onCluster = (disrupt: (cluster: LocalCluster) => Promise<void>, delay?: string) => async (): Promise<Result> => {
  const cluster = await LocalCluster.start(3)
  return measure(urlsOf(cluster), () => disrupt(cluster), delay).finally(() => cluster.stop())
}

/** Upgrades the cluster and rolls it back. Each step gives every node a new name and data directory. */
const upgrade = async (trial: Trial): Promise<Result> => {
  await trial.offer("1.1.0")
  return measure(() => trial.urls, async () => {
    await trial.tell("apply")
    await trial.until("the upgrade", ({ release }) => release?.phase === "over" && release.to === "1.1.0")
    if ((await trial.settled()).version !== "1.1.0") throw new Error("the upgrade failed")
    await trial.tell("abort")
    await trial.until("the rollback", ({ release }) => release?.phase === "over" && release.to === "1.0.0")
    await trial.settled()
  }).finally(() => trial.stop())
}

const announce = "--release-policy=minor,announce"

const scenarios: Readonly<Record<string, { readonly isPlanned: boolean; readonly run: () => Promise<Result> }>> = {
  "kill-one": { isPlanned: false, run: onCluster((cluster) => crash(cluster, 1, "kept")) },
  "kill-all": { isPlanned: false, run: onCluster((cluster) => crash(cluster, 3, "kept")) },
  "lose-two-disks": { isPlanned: false, run: onCluster((cluster) => crash(cluster, 2, "lost")) },
  // The delay keeps half of the jobs waiting until every original disk is gone.
  "wipe-all": { isPlanned: false, run: onCluster(wipeAll, "45s") },
  "replace-all": { isPlanned: true, run: onCluster(replaceAll) },
  "upgrade": {
    isPlanned: true,
    run: async () => upgrade(await Trial.start({ size: 3, perSecond: 60, args: [announce] }))
  },
  "upgrade-one-node": {
    isPlanned: true,
    run: async () => upgrade(await Trial.start({ size: 1, perSecond: 60, args: [announce] }))
  },
  // The downloaded release has no `node_modules`, so it must find the driver in the original installation.
  "upgrade-postgres": {
    isPlanned: true,
    run: async () => {
      const postgres = new LocalPostgres()
      try {
        await postgres.start()
        const args = [announce, `--queue=${postgres.url}`]
        const trial = await Trial.start({ size: 1, perSecond: 60, args })
        const command = trial.cluster.nodes[0]?.process.spawnargs ?? []
        const entry = command[command.indexOf(process.execPath) + 1] ?? ""
        Fs.symlinkSync(
          Path.resolve(import.meta.dirname, "../../../node_modules"),
          Path.resolve(entry, "../../../node_modules")
        )
        return await upgrade(trial)
      } finally {
        await postgres.remove()
      }
    }
  }
}

const names = values.only?.split(",") ?? Object.keys(scenarios)
if (names.includes("upgrade-postgres")) Programs.need("pg_ctlcluster")

for (const name of names) {
  const scenario = scenarios[name]
  if (scenario === undefined) throw new Error(`--only takes ${Object.keys(scenarios).join(", ")}`)
  const { accepted, exposed, lost, repeated } = await scenario.run()
  console.log(
    `${name}: ${lost} of ${accepted} jobs lost, ${repeated} ran twice, ${exposed} finished after the disruption began`
  )
  if (lost > 0 || (scenario.isPlanned && repeated > 0)) process.exitCode = 1
}
