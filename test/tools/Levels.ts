/** CI's suites, and the levels that run them. `full` includes the gate, and `extended` has everything else. */
import process from "node:process"
import * as Gate from "./Gate.ts"
import type * as Programs from "./Programs.ts"

export type Level = "gate" | "full" | "extended"

export interface Suite {
  readonly name: string
  readonly command: string
  readonly args: ReadonlyArray<string>
  readonly env?: Readonly<Record<string, string>>
  /** The arguments with which the gate runs the suite, if it does. */
  readonly gateArgs?: ReadonlyArray<string>
  readonly needsRoot?: boolean
  /** Programs that the gate does not need. */
  readonly needs?: ReadonlyArray<Programs.Name>
  /** For a suite that takes longer than the usual limit. */
  readonly timeoutMs?: number
}

export interface Stage {
  readonly name: string
  /** How many suites run at once. */
  readonly lanes: 1 | 2
  /** The stage needs no package, and a failure in it ends the run. */
  readonly isStatic?: boolean
  readonly suites: ReadonlyArray<Suite>
}

const node = (name: string, ...args: ReadonlyArray<string>): Suite => ({ name, command: process.execPath, args })

/** A project in `vitest.config.ts`. */
const vitest = (name: string, ...args: ReadonlyArray<string>): Suite =>
  node(name, "node_modules/vitest/vitest.mjs", "run", "--config", "test/vitest.config.ts", "--project", name, ...args)

/** A simulation in `test/simulation/main.ts`. */
const sim = (name: string, ...args: ReadonlyArray<string>): Suite => node(name, "test/simulation/main.ts", ...args)

/** An npm script, counted as one test. */
const npm = (name: string, ...args: ReadonlyArray<string>): Suite => ({
  name,
  command: "npm",
  args: ["run", name, "--", ...args]
})

/** Adds a suite to the gate. `filter` selects a part of it. */
const gate = (suite: Suite, ...filter: ReadonlyArray<string>): Suite => ({
  ...suite,
  gateArgs: [...suite.args, ...filter]
})

const slow = (suite: Suite): Suite => ({ ...suite, timeoutMs: 3 * 3_600_000 })

const asRoot = (suite: Suite): Suite => ({ ...suite, needsRoot: true })

const needing = (suite: Suite, ...needs: ReadonlyArray<Programs.Name>): Suite => ({ ...suite, needs })

/** Runs a suite's handlers in a group. */
const grouped = (name: string, suite: Suite): Suite => ({ ...suite, name, env: { SHOAL_TEST_GROUP: "1" } })

/** The executor's suites for everything that a handler can observe. */
const handlerSuites = [
  "adapters/CallSocket adapters/Vercel CallDepth Conformance FetchedResponse Handler HandlerDetection HandlerStyles",
  "HealthCheck LogCapture Process ScheduledHandler StackTraces"
].flatMap((line) => line.split(" ")).map((name) => `test/runtime/executor/${name}.io.test.ts`)

/** A bash script that creates namespaces, counted as one test. Without root, it needs a user namespace to do so. */
const bash = (name: string, ...args: ReadonlyArray<string>): Suite =>
  process.getuid?.() === 0
    ? { name, command: "bash", args }
    : { name, command: "unshare", args: ["--user", "--map-root-user", "bash", ...args] }

/** Checks from a release's compatibility suite. The runner of 0.2.0 takes no arguments, so this calls its library. */
const compat = (name: string, release: string, ...checks: ReadonlyArray<string>): Suite =>
  bash(name, "-c", `. test/compat/${release}/lib.sh && try "$@"`, name, ...checks)

const compatFirst = (check: string): Suite => bash(`compat-0.1.0-${check}`, "test/tools/compat.sh", check)

/** The gate runs only the `api` and `data` checks of an earlier release. */
const compatEarlier = (release: string, ...others: ReadonlyArray<string>): Suite => {
  const suite = gate(compat(`compat-${release}`, release, "api", "data"))
  return { ...suite, args: [...suite.args, ...others] }
}

/** Stages that have real nodes run one suite at a time, so that nodes never compete with other tests for a CPU. */
const regular: ReadonlyArray<Stage> = [
  {
    name: "static",
    lanes: 2,
    isStatic: true,
    suites: [gate(npm("lint")), gate(npm("check", "--checkers", "1")), gate(npm("unused"))]
  },
  { name: "quick", lanes: 1, suites: [gate({ name: "test", command: "npm", args: ["test"] }), gate(vitest("slow"))] },
  {
    name: "deterministic",
    lanes: 2,
    suites: [
      gate(vitest("long"), ...Gate.long),
      gate(sim("lifecycle", "lifecycle"), "--seeds=3"),
      sim("mutants", "mutants")
    ]
  },
  {
    name: "processes",
    lanes: 1,
    suites: [
      asRoot(gate(vitest("io"))),
      grouped("handlers-grouped", vitest("io", ...handlerSuites, "-t", "^(?!.*(process|command) runtime)")),
      needing(vitest("browser"), "chromium"),
      gate(node("install", "test/system/install/main.ts"), "--gate"),
      gate(compatFirst("api")),
      compatFirst("cli"),
      gate(compatFirst("data")),
      compatEarlier("0.2.0", "cli"),
      compatEarlier("0.3.0", "cli", "jobs/embedded", "backup"),
      asRoot(compat("compat-0.3.0-postgres", "0.3.0", "jobs/postgres")),
      compatEarlier("0.4.0", "cli", "backup"),
      compatEarlier("0.5.0", "cli", "backup"),
      compatEarlier("0.6.0", "members", "cli", "backup"),
      gate(compat("compat-0.7.0", "0.7.0", "api", "members", "cli", "data", "backup")),
      compat("compat-0.7.0-warnings", "0.7.0", "warnings"),
      gate(compat("compat-0.8.0", "0.8.0", "api", "cli", "data", "backup", "postgres", "workerd"))
    ]
  },
  {
    name: "end-to-end",
    lanes: 1,
    suites: [
      gate(vitest("shared")),
      asRoot(slow(gate(vitest("clusters"), ...Gate.clusters))),
      asRoot(needing(vitest("guide"), "mmdebstrap", "pebble")),
      {
        ...vitest("packages", "Differential", "Packages.test", "-t", "^(?!differs from)"),
        name: "packages-isolated",
        env: { SHOAL_TEST_ISOLATION: "1" }
      },
      grouped("packages-grouped", vitest("packages", "Differential", "Packages.test", "-t", "^(?!differs from)")),
      asRoot(sim("mutants-real", "mutants", "real")),
      gate(compat("upgrade-0.7.0", "0.7.0", "upgrade")),
      gate(compat("upgrade-0.8.0", "0.8.0", "upgrade"))
    ]
  }
]

const extended: Stage = {
  name: "extended",
  lanes: 1,
  suites: [
    ...[1, 2, 3].map((shard) =>
      asRoot(slow({ ...vitest("extended", `--shard=${shard}/3`), name: `extended-${shard}` }))
    ),
    asRoot(needing(vitest("hosting"), "mmdebstrap", "podman", "nginx", "caddy")),
    vitest("packages"),
    needing(vitest("apps"), "chromium"),
    node("install-extended", "test/system/install/main.ts", "--extended"),
    asRoot(sim("lifecycle-real", "lifecycle", "--real")),
    compatFirst("old-node"),
    compat("upgrade-0.2.0", "0.2.0", "upgrade/processes", "upgrade/in-place"),
    compat("upgrade-0.3.0", "0.3.0", "upgrade/processes", "upgrade/in-place"),
    compat("upgrade-0.4.0", "0.4.0", "upgrade"),
    compat("upgrade-0.5.0", "0.5.0", "upgrade"),
    compat("upgrade-0.6.0", "0.6.0", "upgrade")
  ]
}

const sweeps: Stage = {
  name: "sweeps",
  lanes: 1,
  suites: [
    // Every node stores every function, so one process cannot have both the most nodes and the most functions.
    slow(sim("fleet-nodes", "large", "1000", "100")),
    sim("fleet-functions", "large", "100", "10000"),
    sim("warm-set", "warm"),
    slow(sim("kv-histories", "kv")),
    slow(sim("replicated-contract", "replicated", "--seeds=2000")),
    slow(sim("replicated-maps", "replicated", "--maps", "--seeds=2000"))
  ]
}

const allApps = needing({ ...vitest("apps"), name: "apps-all", env: { SHOAL_APPS: "all" } }, "chromium")

const release: Suite = {
  ...vitest(
    "trials",
    "--project=shared",
    "--project=clusters",
    "test/system/e2e/Releases.shared.test.ts",
    "test/system/e2e/Upgrade.test.ts",
    "test/system/hosting/releases"
  ),
  name: "release",
  env: { SHOAL_RELEASE_ROUNDS: process.env["SHOAL_RELEASE_ROUNDS"] ?? "100" }
}

/** Longer forms of other suites. They belong to no level, and run only when they are named. */
export const onRequest: Stage = {
  name: "on-request",
  lanes: 1,
  suites: [
    asRoot(slow(needing(release, "mmdebstrap", "podman"))),
    allApps,
    { ...allApps, name: "apps-isolated", env: { ...allApps.env, SHOAL_TEST_ISOLATION: "1" } }
  ]
}

export const stages: Readonly<Record<Level, ReadonlyArray<Stage>>> = {
  gate: regular.map((stage) => ({
    ...stage,
    suites: stage.suites.flatMap((suite) => suite.gateArgs === undefined ? [] : [{ ...suite, args: suite.gateArgs }])
  })),
  full: regular,
  extended: [extended, sweeps]
}
