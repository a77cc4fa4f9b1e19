/** Unit test files that the gate runs, but `npm test` leaves out. Each takes more than about three seconds, as
 * `FileCost.ts` measures. The checks of the architecture and the manual stay in `npm test`, because any change can
 * break them. */
export const files: ReadonlyArray<string> = [
  "cli/init/Translation",
  "library/cluster/ClusterManager",
  "library/cluster/leader/CronLimits",
  "library/cluster/leader/NodeElections",
  "library/cluster/leader/Promises",
  "library/cluster/state/ClusterState",
  "library/membership/Membership",
  "library/replicated/Handover",
  "library/replicated/Replication",
  "platform/admin/LimitedToken",
  "platform/bundler/LargePack",
  "platform/catalog/Assets",
  "platform/catalog/Catalog",
  "platform/catalog/CatalogDisk",
  "platform/catalog/Conflicts",
  "platform/catalog/Repair",
  "platform/jobs/database/JobDatabase",
  "platform/jobs/schedule/Year",
  "platform/jobs/store/DegradedNodes",
  "platform/upgrade/sources/Package",
  "platform/upgrade/sources/Parsers",
  "runtime/executor/LazyFetch",
  "runtime/gateway/Conditions",
  "runtime/gateway/dispatch/Eviction",
  "runtime/gateway/forward/Congestion",
  "runtime/gateway/http/SlowClients",
  "simulation/fuzz/Readers",
  "testing/TestCluster",
  "testing/simulator/Simulation"
].map((name) => `test/${name}.test.ts`)
