/** Declares every task that CI can run, suite by suite. */
import process from "node:process"
import * as NodeVersions from "../../system/install/NodeVersions.ts"
import * as PreviousRelease from "../PreviousRelease.ts"
import type { CommandLine } from "../Privileges.ts"
import type * as Programs from "../Programs.ts"
import * as Projects from "../Projects.ts"
import * as Gate from "./Gate.ts"
import * as Seeds from "./Seeds.ts"
import type { Task } from "./Task.ts"

type Options = Partial<Task> & Pick<Task, "levels">

const gate = { levels: ["gate", "full"] } as const
/** For the short form of a task that `full` runs whole. */
const gateOnly = { levels: ["gate"] } as const
const full = { levels: ["full"] } as const
const alone = { kind: "exclusive", access: "host", timeoutMs: 3 * 3_600_000 } as const
const extended = { ...alone, levels: ["extended"] } as const
const onRequest = { ...alone, levels: [] } as const

const compute = { kind: "compute", needs: [] } as const
const online = { access: "online" } as const

/** The programs that any test with real processes may start. */
const basics: ReadonlyArray<Programs.Name> = [
  "bwrap",
  "curl",
  "openssl",
  "pg_ctlcluster",
  "ssh",
  "systemctl",
  "/usr/bin/php",
  "/usr/bin/python3"
]

const needing = (...needs: ReadonlyArray<Programs.Name>) => ({ needs: [...basics, ...needs] })

const containers = ["mmdebstrap", "podman", "runc", "docker-registry", "iptables", "pebble"] as const
const podmanNetwork = ["/usr/lib/podman/netavark", "/usr/lib/podman/aardvark-dns"] as const
const kubernetes = ["kubelet", "etcd", "coredns", "containerd", "/usr/lib/cni"] as const
const proxies = ["nginx", "haproxy", "caddy"] as const
const languages = ["gunicorn", "uvicorn", "go", "cc", "pip3"] as const
const stores = ["/usr/bin/redis-server", "weed", "minio", "litestream"] as const

const defaults = { kind: "processes", access: "offline", needs: basics } as const

/** A command, which counts as one test unless it ends with a summary. `id` is `SUITE` or `SUITE:PART`. */
const command = (id: string, line: CommandLine, options: Options): Task => ({
  ...defaults,
  id,
  suite: id.replace(/:.*/, ""),
  command: () => options.kind === "compute" ? ["nice", "-n", "19", ...line] : line,
  ...options
})

const script = (id: string, [entry, ...args]: CommandLine, options: Options): Task =>
  command(id, [process.execPath, entry, ...args], { entry, ...options })

const sim = (id: string, args: string, options: Options): Task =>
  script(id, ["test/simulation/main.ts", ...args.split(" ")], options)

const vitest = (...flags: ReadonlyArray<string>): Task["command"] => (files) => [
  process.execPath,
  "node_modules/vitest/vitest.mjs",
  "run",
  "--config=test/vitest.config.ts",
  ...flags,
  ...files
]

/** The files that differ from the rest of their project. */
const exceptions: Readonly<Record<string, Partial<Task>>> = {
  "test/runtime/executor/group/Misbehavior.io.test.ts": { kind: "exclusive" },
  "test/runtime/executor/LoadMeter.io.test.ts": { kind: "exclusive" },
  "test/runtime/executor/Priority.io.test.ts": { kind: "exclusive" },
  "test/system/e2e/Certificates.test.ts": needing("pebble"),
  "test/system/e2e/Renewals.test.ts": needing("pebble"),
  "test/system/e2e/Features.test.ts": online,
  "test/system/e2e/ReferenceApps.test.ts": online,
  "test/system/e2e/Guides.test.ts": { ...online, ...needing("ip") },
  "test/system/e2e/Histories.test.ts": online,
  "test/system/e2e/LibraryNetwork.test.ts": needing("ip", "iptables"),
  "test/system/e2e/PublicFiles.test.ts": online,
  "test/system/e2e/Rebuilds.test.ts": online,
  // It needs an address other than loopback.
  "test/system/e2e/Security.test.ts": online,
  "test/system/e2e/WorkerData.test.ts": online,
  "test/system/e2e/Workerd.test.ts": online,
  "test/system/e2e/WorkerdMove.test.ts": online,
  "test/system/e2e/WorkersApi.test.ts": online,
  "test/system/e2e/WorkersD1.test.ts": online,
  "test/system/e2e/WorkersKv.test.ts": online,
  "test/system/e2e/WorkersWorkflows.test.ts": online
}

/** Every file that a list in this directory names. */
export const listedFiles: ReadonlyArray<string> = [...Object.keys(exceptions), ...Gate.long, ...Gate.clusters]

const project = (name: Projects.Name, options: Options): ReadonlyArray<Task> =>
  Projects.filesOf(name).map((file) => ({
    ...defaults,
    id: file,
    suite: name,
    file,
    command: vitest(`--project=${name}`),
    ...options,
    ...Gate.long.includes(file) || Gate.clusters.includes(file) ? gate : {},
    ...exceptions[file]
  }))

/** Runs files of other suites again, with different settings. */
const variant = (suite: string, files: ReadonlyArray<string>, options: Options): ReadonlyArray<Task> =>
  files.map((file) => ({
    ...defaults,
    id: `${suite}:${file}`,
    suite,
    file,
    command: vitest(),
    isIndivisible: true,
    ...options
  }))

/** Checks from a release's compatibility suite, which creates namespaces. Without root, it needs a user namespace. */
const compat = (suite: string, checks: string, options: Options): ReadonlyArray<Task> =>
  checks.split(" ").map((check) => {
    const line = ["bash", "test/tools/compat.sh", suite.replace(/.*-/, ""), check] as const
    const asRoot = process.getuid?.() === 0 ? line : ["unshare", "--user", "--map-root-user", ...line] as const
    return command(`${suite}:${check}`, asRoot, options)
  })

const staticCheck = (name: string, ...args: ReadonlyArray<string>): Task =>
  command(`static:${name}`, ["npm", "run", name, "--", ...args], { ...gate, ...compute, isUrgent: true })

/** The README's command, unless only some of its files are selected. */
const npmTest: Task["command"] = (files) =>
  files.length === Projects.quick.flatMap(Projects.filesOf).length ? ["npm", "test"] : ["npm", "test", "--", ...files]

const grouped = { SHOAL_TEST_GROUP: "1" }
const isolated = { SHOAL_TEST_ISOLATION: "1" }

/** The executor's tests for everything that a handler can observe. */
const handlerFiles = [
  "adapters/CallSocket adapters/Vercel CallDepth Conformance FetchedResponse Handler HandlerDetection HandlerStyles",
  "HealthCheck LogCapture Process ScheduledHandler StackTraces"
].flatMap((line) => line.split(" ")).map((name) => `test/runtime/executor/${name}.io.test.ts`)

const packageFiles = ["test/system/packages/Differential.test.ts", "test/system/packages/Packages.test.ts"]
const packageVariant = { ...full, ...online, command: vitest("-t", "^(?!differs from)") }

/** The tests of the code that runs on a program's own Effect, rather than the bundled one. */
const libraryFiles = (["unit", "slow", "io"] as const).flatMap(Projects.filesOf)
  .filter((file) => /^test\/(?:library|testing|node|contract|sdk|platform\/jobs)\//.test(file))
/** Those that depend most on Effect's scheduling and on its unstable modules. */
const isSensitive = (file: string) =>
  /\/(?:Callers\.test|actor\/|member\/|peers\/|stores\/|contract\/|sdk\/|functions\/)/.test(file)
const workflowFiles = ["Internals", "Meaning", "Order", "Semantics"].map((name) => `test/sdk/workflow/${name}.test.ts`)
  .concat("test/simulation/workflow/Generated.test.ts")
const oldestEffect = { env: { SHOAL_TEST_EFFECT: "oldest" } }

const lifecycle = { ...compute, entry: "test/simulation/lifecycle/main.ts" }

const regular = [
  staticCheck("lint"),
  staticCheck("check", "--checkers", "1"),
  staticCheck("unused"),
  Projects.quick.flatMap((name) =>
    project(name, { ...gate, suite: "test", command: npmTest, isIndivisible: true, isUrgent: true })
  ),
  project("slow", { ...gate, ...compute }),
  project("long", { ...full, ...compute }),
  sim("lifecycle:short", "lifecycle --seeds=2", { ...gateOnly, ...lifecycle }),
  sim("lifecycle", "lifecycle", { ...full, ...lifecycle }),
  sim("mutants", "mutants", { ...full, ...compute }),
  sim("lease", "lease --seeds=100", { ...full, ...compute }),
  sim("workflow", "workflow --seeds=100", { ...full, ...compute }),
  sim("plain-workflow", "workflow --api=plain --seeds=50", { ...full, ...compute }),
  sim("sql", "sql", { ...full, ...compute }),
  sim("sql:steps", "sql --every-step --seeds=1", { ...full, ...compute }),
  sim("hot-key", "hot-key", { ...full, ...compute }),

  project("io", gate),
  variant("oldest-effect", libraryFiles.filter(isSensitive), { ...gate, ...oldestEffect }),
  variant("oldest-effect", libraryFiles.filter((file) => !isSensitive(file)), { ...full, ...oldestEffect }),
  variant("workflows-effect", workflowFiles, { ...gate, ...compute, env: { SHOAL_TEST_EFFECT: "workflows" } }),
  variant("handlers-grouped", handlerFiles, {
    ...full,
    env: grouped,
    command: vitest("-t", "^(?!.*(process|command) runtime)")
  }),
  project("browser", { ...full, ...alone, ...needing("chromium", "firefox-esr") }),
  script("install:short", ["test/system/install/main.ts", "--gate"], { ...gateOnly, ...online }),
  script("install", ["test/system/install/main.ts"], { ...full, ...online }),
  NodeVersions.versions.map((version, index) =>
    script(`journey:${version}`, ["test/system/install/JourneyMain.ts", version], {
      ...index === 0 ? gate : full,
      ...online
    })
  ),

  project("shared", { ...gate, isIndivisible: true }),
  project("clusters", full),
  project("guide", { ...full, ...alone, ...needing("mmdebstrap", "pebble") }),
  variant("packages-isolated", packageFiles, { ...packageVariant, env: isolated }),
  variant("packages-grouped", packageFiles, { ...packageVariant, env: grouped }),
  sim("mutants-real", "mutants real", { ...full, ...alone })
]

const compatibility = [
  // These accept no reported problem, and a node reports its peers if they start much later, as on a busy machine.
  ["0.1.0", "0.2.0", "0.3.0"].flatMap((release) => compat(`compat-${release}`, "data", { ...gate, kind: "exclusive" })),
  ["0.4.0", "0.5.0", "0.6.0", "0.7.0", "0.8.0", "0.9.0", "0.10.0"]
    .flatMap((release) => compat(`compat-${release}`, "data", gate)),
  compat("compat-0.3.0", "backup jobs/embedded jobs/postgres", full),
  compat("compat-0.4.0", "backup", full),
  compat("compat-0.5.0", "backup projects", full),
  compat("compat-0.6.0", "backup", full),
  compat("compat-0.7.0", "backup", full),
  compat("compat-0.8.0", "backup postgres", full),
  compat("compat-0.8.0", "workerd", { ...full, ...online }),
  compat("compat-0.9.0", "backup functions", full),
  compat("compat-0.10.0", "unfinalized", gate),
  compat("compat-0.11.0", "data/stored programs", gate),
  compat("compat-0.11.0", "data/redeployed data/backup", full),

  compat("upgrade-0.11.0", "upgrade/in-place", gate),
  compat("upgrade-0.11.0", "upgrade/processes counter/2 counter/3 rollback/in-place rollback/processes", full)
]

const mixed = `--mixed=${PreviousRelease.version}`

const sweep = { ...extended, needs: [] }

/** A sweep from `Seeds.first`. `args` ends with the option that takes the first seed. The log starts with the command. */
const seeded = (id: string, args: string): Task => {
  const line = `${args}${Seeds.first(process.env)}`
  const script = "echo \"npm run sim -- $*\"; exec \"$0\" test/simulation/main.ts \"$@\""
  return command(id, ["sh", "-c", script, process.execPath, ...line.split(" ")], sweep)
}

const slowest = [
  project("extended", {
    ...extended,
    ...needing("chromium", "qemu-system-x86_64", "mke2fs", ...containers, ...proxies, ...languages, ...stores)
  }),
  project("hosting", { ...extended, ...needing("promtool", "pip3", "kubernetes-validate", ...containers, ...proxies) }),
  project("packages", { ...extended, isIndivisible: true }),
  project("apps", { ...extended, ...needing("chromium"), isIndivisible: true }),
  script("install-extended", ["test/system/install/main.ts", "--extended"], extended),
  script("tickets", ["test/bench/main.ts", "kv", "tickets"], { ...extended, ...needing("ip", "iptables") }),
  script("notes", ["test/bench/main.ts", "kv", "notes"], { ...extended, ...needing("ip", "iptables") }),
  sim("lifecycle-real", "lifecycle --real", extended),

  // Every node stores every function, so one process cannot have both the most nodes and the most functions.
  sim("fleet:nodes", "large 1000 100", sweep),
  sim("fleet:functions", "large 100 10000", sweep),
  sim("fleet:costs", "costs", sweep),
  seeded("sweeps:all", "sweep --from="),
  seeded("sweeps:election", "election --from="),
  seeded("sweeps:outage", "outage --from="),
  seeded("sweeps:network", "network --from="),
  seeded("sweeps:membership-mixed", `sweep --control=0 --releases=0 ${mixed} --from=`),
  seeded("sweeps:election-mixed", `election ${mixed} --from=`),
  seeded("sweeps:outage-mixed", `outage --seeds=50 ${mixed} --from=`),
  seeded("sweeps:network-mixed", `network --seeds=50 ${mixed} --from=`),
  seeded("sweeps:warm-set", "warm --from="),
  seeded("sweeps:jobs", "jobs "),
  seeded("sweeps:fuzz", "fuzz --seed="),
  seeded("sweeps:kv-histories", "kv --from="),
  seeded("sweeps:kv-transactions", "kv --transactions --from="),
  seeded("sweeps:kv-watches", "kv --watches --from="),
  seeded("sweeps:replicated-contract", "replicated --seeds=2000 --from="),
  seeded("sweeps:replicated-maps", "replicated --maps --seeds=2000 --from=")
]

const releaseFiles = ["test/system/e2e/Releases.shared.test.ts", "test/system/e2e/Upgrade.test.ts"]
const bundlerFiles = [...Projects.filesOf("unit"), ...Projects.filesOf("io")]
  .filter((file) => /^test\/(?:bundler|cli\/deploy)\//.test(file))
const allApps = { ...onRequest, ...needing("chromium") }

const longerForms = [
  variant("release", [...releaseFiles, ...Projects.filesOf("trials")], {
    ...onRequest,
    ...needing(...containers, ...podmanNetwork, ...kubernetes, "haproxy"),
    env: { SHOAL_RELEASE_ROUNDS: process.env["SHOAL_RELEASE_ROUNDS"] ?? "100" }
  }),
  variant("init-all", bundlerFiles, { ...onRequest, env: { SHOAL_TEST_INIT: "all" } }),
  variant("apps-all", Projects.filesOf("apps"), { ...allApps, env: { SHOAL_APPS: "all" } }),
  variant("apps-isolated", Projects.filesOf("apps"), { ...allApps, env: { SHOAL_APPS: "all", ...isolated } })
]

export const tasks: ReadonlyArray<Task> = [regular, compatibility, slowest, longerForms].flat(2)
