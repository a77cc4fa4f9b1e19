/** Lists and runs the simulations: `npm run sim -- NAME [OPTIONS]`. */
import process from "node:process"
import * as Dispatcher from "../tools/Dispatcher.ts"

/** The simulations allocate heavily, and a larger young generation makes them about 20% faster. */
const nodeFlags = ["--max-semi-space-size=64"]

export const simulations: Dispatcher.Entries = {
  sweep: {
    summary: "Membership, the control plane and upgrades, over 4,000 seeds",
    file: "simulation/SweepMain.ts"
  },
  lifecycle: {
    summary: "Operations and faults on a whole cluster, checked against a model",
    file: "simulation/lifecycle/main.ts",
    nodeFlags
  },
  replicated: {
    summary: "The contract of replicated state, or with --maps, the histories of a map's clients",
    file: "simulation/replicated/main.ts",
    nodeFlags
  },
  "hot-key": {
    summary: "Updates per second to one key of a replicated map, from three members",
    file: "simulation/replicated/HotKeyMain.ts"
  },
  election: {
    summary: "The guarantees and times of Leader and Roles, or with --survivors, an election after most members fail",
    file: "simulation/election/main.ts",
    nodeFlags
  },
  lease: {
    summary: "One leader and no repeated ticket, through crashes, partitions, pauses and an upgrade",
    file: "simulation/lease/main.ts",
    nodeFlags
  },
  network: {
    summary: "Library members behind one DNS name, a firewall, a flapping link or a small MTU, and after losing a map",
    file: "simulation/network/main.ts",
    nodeFlags
  },
  outage: {
    summary: "A zone's outage among 9, 30 and 100 members, which must harm no member of the larger side",
    file: "simulation/outage/main.ts",
    nodeFlags
  },
  mutants: {
    summary: "Known bugs, each replayed with the seed that detects it; --record finds new seeds",
    file: "simulation/mutants/main.ts"
  },
  jobs: {
    summary: "The embedded job store, with and without faults; takes FIRST_SEED and COUNT",
    file: "platform/jobs/store/ScenarioMain.ts"
  },
  kv: {
    summary: "Histories of the key-value store through crashes, pauses, partitions, bad files and replacements",
    file: "simulation/kv/main.ts",
    nodeFlags
  },
  sql: {
    summary: "SQL requests through crashes, competing owners and damaged caches, against one local SQLite",
    file: "simulation/sql/main.ts"
  },
  workflow: {
    summary: "Generated workflows, with a fault at each write, against the same code without replays",
    file: "simulation/workflow/main.ts",
    nodeFlags
  },
  warm: {
    summary: "Warm functions through restarts, upgrades and a crash",
    file: "simulation/warm/ChangesMain.ts"
  },
  costs: {
    summary: "Each role's messages per operation, as a cluster grows",
    file: "simulation/fleet/CostsMain.ts"
  },
  large: {
    summary: "A large cluster's convergence after a deploy, a failover and a partition; takes NODES and FUNCTIONS",
    file: "simulation/fleet/LargeMain.ts",
    nodeFlags: ["--max-old-space-size=16000", "--max-semi-space-size=128"]
  },
  fuzz: {
    summary: "The packet decoders and the HTTP parser, with mutated input",
    file: "simulation/fuzz/main.ts"
  }
}

if (import.meta.main) process.exitCode = await Dispatcher.run("sim", simulations)
