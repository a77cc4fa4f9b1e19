/** The files that CI's gate runs from the two projects that are too slow to run whole. `FileCost.ts` measures them. */

/** All but the seed sweeps of the control plane and of leader election, which cost more than the rest together. */
export const long: ReadonlyArray<string> = [
  "fuzz/Fuzz",
  "library/cluster/leader/Voters",
  "library/cluster/state/HandoverDriver",
  "library/cluster/state/HandoverState",
  "library/tiers/Contract",
  "node/MasterFailover",
  "platform/catalog/CatalogFaults",
  "platform/jobs/store/EmbeddedStore",
  "platform/rollout/RolloutController",
  "platform/upgrade/Releases",
  "sim/fleet/Costs",
  "sim/Scenarios",
  "sim/warm/Moves",
  "sim/warm/Rotation",
  "testing/simulator/Invariants",
  "testing/simulator/Scene"
].map((name) => `test/${name}.long.test.ts`)

export const clusters: ReadonlyArray<string> = [
  // Every feature, with isolation
  "Features",
  "Isolation",
  "Groups",
  // Failover
  "Cluster",
  "Frozen",
  "Silent",
  // Stored data
  "Disk",
  "JobDurability",
  "PowerCut",
  "VolumeBackup",
  "Volumes",
  // Projects written for earlier releases
  "EarlierProjects"
].map((name) => `test/e2e/${name}.test.ts`)
