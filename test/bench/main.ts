/** Lists and runs the benchmarks: `npm run bench -- NAME [OPTIONS]`. */
import * as Path from "node:path"
import process from "node:process"
import * as Dispatcher from "../tools/Dispatcher.ts"

const useInstalled = ["--import", Path.join(import.meta.dirname, "UseInstalled.ts")]

/** A module in this directory that `RowsMain.ts` runs. */
const rows = (module: string, summary: string): Dispatcher.Entry => ({
  summary,
  file: "bench/RowsMain.ts",
  args: [module]
})

const basics: Dispatcher.Entries = {
  "busy-host": {
    ...rows("BusyHost", "The cluster manager in an application with 10,000 runnable fibers"),
    nodeFlags: useInstalled
  },
  calls: rows("Calls", "Throughput and latency of a warm function, local and forwarded"),
  control: rows("Control", "Registrations, lookups and snapshots in the routing table"),
  core: rows("Core", "The gossip state machine's cost per packet"),
  executor: rows("Executor", "Instance starts and warm calls without the gateway"),
  failover: rows("Failover", "Time to a new master after a crash or a freeze"),
  "handler-deploy": rows("HandlerDeploy", "Time and CPU time to deploy one handler"),
  handover: rows("Handover", "The delay that a handover adds to deploys"),
  idle: rows("Idle", "CPU usage of an idle cluster"),
  "idle-member": rows("IdleMember", "CPU usage of idle library members, with and without a lease"),
  isolation: { ...rows("Isolation", "The cost of --isolation required"), needs: ["bwrap"] },
  "large-app": rows("LargeApp", "A redeploy and a cold start of an app with 30,000 files"),
  many: rows("Many", "Restarts and joins with a large catalog"),
  membership: rows("Membership", "Joins, leaves, crashes and broadcasts on loopback"),
  packets: rows("Packets", "Memory per member, and the cost of a full packet"),
  redeploy: rows("Redeploy", "The bytes that a deploy sends after a one-line change"),
  revocation: rows("Revocation", "Time for a revoked token or a rotated secret to reach every node"),
  saturation: rows("Saturation", "Gossip latency and master changes on saturated nodes"),
  save: rows("Save", "Time from saving a file to its new response in shoal dev"),
  simulator: rows("Simulator", "The simulator's speed and memory"),
  start: rows("Start", "Time for npm start to become ready"),
  succession: rows("Succession", "The pause in a library's work when its master stops or crashes"),
  "virtual-time": rows("VirtualTime", "The speed of tests with TestFunctions"),
  traffic: rows("Traffic", "The bytes of a state exchange and the datagrams of an election")
}

export const benchmarks: Dispatcher.Entries = {
  fleet: {
    summary: "Many functions and many nodes; see test/bench/fleet/README.md",
    file: "bench/fleet/run.sh",
    needs: ["unshare", "ip", "bwrap"],
    needsRoot: true
  },
  conditions: {
    summary: "Slow networks and small machines; see test/bench/conditions/README.md",
    file: "bench/conditions/run.sh",
    needs: ["unshare", "ip", "bwrap", "cc", "curl", "openssl"],
    needsRoot: true
  },
  functions: {
    summary: "Function calls, against node:http and the previous release",
    file: "bench/functions/FunctionsMain.ts"
  },
  scale: { summary: "Throughput by number of cores and nodes", file: "bench/scale/ScaleMain.ts" },
  paths: {
    summary: "App traffic, against nginx and Caddy",
    file: "bench/paths/PathsMain.ts",
    needs: ["wrk", "openssl"]
  },
  flood: {
    summary: "One app's latency while another is flooded, against nginx",
    file: "bench/paths/FloodMain.ts",
    needs: ["wrk", "openssl", "nginx", "go"]
  },
  "large-body": { summary: "Memory while 2 GiB pass through a forwarding node", file: "bench/paths/LargeBodyMain.ts" },
  web: { summary: "Next.js, static files, HTTPS, WebSockets and many domains", file: "bench/web/WebMain.ts" },
  dashboard: { summary: "A node's memory while a dashboard stays open", file: "bench/web/DashboardMain.ts" },
  jobs: { summary: "The embedded job store, against BullMQ", file: "bench/jobs/JobsMain.ts" },
  "job-durability": { summary: "Lost and repeated jobs in crashes and upgrades", file: "bench/jobs/DurabilityMain.ts" },
  kv: {
    summary: "The key-value store, against Valkey and Miniflare; see test/bench/kv/KvMain.ts",
    file: "bench/kv/run.sh",
    needs: ["unshare", "ip", "bwrap", "iptables"],
    needsRoot: true
  },
  replacement: {
    summary: "Lost versions when every machine is replaced",
    file: "bench/operations/ReplacementMain.ts"
  },
  upgrade: { summary: "The latency that an upgrade adds under load", file: "bench/operations/UpgradeMain.ts" },
  volumes: {
    summary: "Snapshots and moves of volumes",
    file: "bench/volumes/VolumesMain.ts",
    needs: ["bwrap"],
    needsRoot: true
  },
  replicated: {
    summary: "A replicated map's lag, and its pause in a handover",
    file: "bench/replicated/TiersMain.ts",
    nodeFlags: useInstalled
  },
  "replicated-deploy": {
    summary: "A large map, while all its members are replaced at once",
    file: "bench/replicated/DeployMain.ts",
    nodeFlags: useInstalled
  },
  detection: { summary: "Crash detection and its traffic, against the previous release", file: "bench/Detection.ts" },
  peers: { summary: "The gossip protocol, against memberlist and foca", file: "bench/peers/PeersMain.ts" },
  rpc: { summary: "PeerRpc, against Effect RPC alone", file: "bench/peers/RpcMain.ts", nodeFlags: useInstalled },
  serf: { summary: "Events and queries, against Serf", file: "bench/peers/SerfMain.ts", needs: ["serf"] },
  basics: {
    summary: "All of the following, in turn",
    file: "bench/RowsMain.ts",
    args: Object.values(basics).flatMap(({ args = [] }) => args),
    needs: Object.values(basics).flatMap(({ needs = [] }) => needs)
  },
  ...basics
}

if (import.meta.main) process.exitCode = await Dispatcher.run("bench", benchmarks)
