/** The gate's files from the two projects that are too slow to run whole, and the tasks that every change needs. */

/** The rest, such as the seed sweeps of the control plane, the map and the store, cost more than these together. */
export const long: ReadonlyArray<string> = [
  "simulation/fuzz/Fuzz",
  "library/cluster/handover/HandoverDriver",
  "library/cluster/handover/HandoverState",
  "node/MasterFailover",
  "platform/catalog/CatalogFaults",
  "platform/jobs/store/EmbeddedStore",
  "platform/kv/Kv",
  "platform/rollout/RolloutController",
  "platform/upgrade/Releases",
  "simulation/fleet/Survivors",
  "simulation/Scenarios",
  "simulation/warm/Policy",
  "simulation/warm/Rotation",
  "testing/simulator/Invariants",
  "testing/simulator/Scene"
].map((name) => `test/${name}.long.test.ts`)

export const clusters: ReadonlyArray<string> = [
  // Every feature, with isolation
  "Features",
  "Isolation",
  "Groups",
  "KvBindings",
  "Sql",
  // The functions in the README and the reference
  "ReferenceApps",
  // The same workflows on Cloudflare's local engine
  "WorkersWorkflows",
  // Failover
  "Cluster",
  "PausedMaster",
  "PausedNode",
  "StoppingNode",
  // Stored data
  "Disk",
  "JobDurability",
  "PowerCut",
  "VolumeBackup"
].map((name) => `test/system/e2e/${name}.test.ts`)

/** The suites and tasks that `--changed` runs after any change. */
export const always: ReadonlyArray<string> = [
  "static",
  "test",
  "test/system/e2e/Features.test.ts",
  "test/system/e2e/PausedMaster.test.ts",
  "compat-0.11.0:data/stored",
  "upgrade-0.11.0:upgrade/in-place"
]
