/** Runs CI's test suites in stages: `node test/tools/suites.ts [--extended] [SUITE_OR_STAGE ...]`.
 *
 * The package is packed and installed once, and every suite uses that installation. The output ends with the failures,
 * the time of each suite and stage, and the total: `N passed, N failed`. */
import { spawn } from "node:child_process"
import * as Path from "node:path"
import process from "node:process"
import { parseArgs, stripVTControlCharacters } from "node:util"
import * as Installed from "./Installed.ts"
import * as Summary from "./Summary.ts"
import * as TestRun from "./TestRun.ts"

interface Suite {
  readonly name: string
  readonly command: string
  readonly args: ReadonlyArray<string>
  readonly env?: Readonly<Record<string, string>>
}

interface Stage {
  readonly name: string
  /** How many suites run at once. */
  readonly lanes: 1 | 2
  /** The stage needs no package, and a failure in it ends the run. */
  readonly isGate?: boolean
  readonly suites: ReadonlyArray<Suite>
}

interface Result {
  readonly name: string
  readonly counts: Summary.Counts
  readonly seconds: number
  readonly output: string
}

const root = Path.resolve(import.meta.dirname, "../..")

const node = (name: string, ...args: ReadonlyArray<string>): Suite => ({ name, command: process.execPath, args })

/** A project in `vitest.config.ts`. */
const vitest = (name: string, ...args: ReadonlyArray<string>): Suite =>
  node(name, "node_modules/vitest/vitest.mjs", "run", "--config", "test/vitest.config.ts", "--project", name, ...args)

/** An npm script, counted as one test. */
const npm = (name: string, ...args: ReadonlyArray<string>): Suite => ({
  name,
  command: "npm",
  args: ["run", name, "--", ...args]
})

/** A bash script, counted as one test unless it prints its own summary line. */
const bash = (name: string, ...args: ReadonlyArray<string>): Suite => ({ name, command: "bash", args })

/** Checks from a release's compatibility suite. The runner of 0.2.0 takes no arguments, so this calls its library. */
const compat = (name: string, release: string, ...checks: ReadonlyArray<string>): Suite =>
  bash(name, "-c", `. test/compat/${release}/lib.sh && try "$@"`, name, ...checks)

const compatFirst = (check: string): Suite => bash(`compat-0.1.0-${check}`, "test/tools/compat.sh", check)

/** Stages that have real nodes run one suite at a time, so that nodes never compete with other tests for a CPU. */
const stages: ReadonlyArray<Stage> = [
  { name: "static", lanes: 2, isGate: true, suites: [npm("lint"), npm("check", "--checkers", "1"), npm("unused")] },
  { name: "quick", lanes: 1, suites: [{ name: "test", command: "npm", args: ["test"] }] },
  {
    name: "deterministic",
    lanes: 2,
    suites: [vitest("long"), node("lifecycle", "--max-semi-space-size=64", "test/lifecycle/main.ts")]
  },
  {
    name: "processes",
    lanes: 1,
    suites: [
      vitest("io"),
      vitest("browser"),
      node("install", "test/install/main.ts"),
      ...["api", "cli", "data"].map(compatFirst),
      compat("compat-0.2.0", "0.2.0", "api", "cli", "data"),
      compat("compat-0.3.0", "0.3.0", "api", "cli", "data", "jobs/embedded", "jobs/postgres", "backup"),
      compat("compat-0.4.0", "0.4.0", "api", "cli", "data", "backup"),
      compat("compat-0.5.0", "0.5.0", "api", "cli", "data", "backup")
    ]
  },
  {
    name: "clusters",
    lanes: 1,
    suites: [
      vitest("shared"),
      vitest("clusters"),
      vitest("guide"),
      {
        ...vitest("packages", "Differential", "Packages.test", "-t", "^(?!differs from)"),
        name: "packages-isolated",
        env: { SHOAL_TEST_ISOLATION: "1" }
      },
      compat("upgrade-0.4.0", "0.4.0", "upgrade"),
      compat("upgrade-0.5.0", "0.5.0", "upgrade")
    ]
  }
]

const extendedStage: Stage = {
  name: "extended",
  lanes: 1,
  suites: [
    ...[1, 2, 3].map((shard) => ({ ...vitest("extended", `--shard=${shard}/3`), name: `extended-${shard}` })),
    vitest("hosting"),
    vitest("packages"),
    vitest("apps"),
    node("install-extended", "test/install/main.ts", "--extended"),
    node("lifecycle-real", "test/lifecycle/main.ts", "--real"),
    compatFirst("old-node"),
    compat("upgrade-0.2.0", "0.2.0", "upgrade/processes", "upgrade/in-place"),
    compat("upgrade-0.3.0", "0.3.0", "upgrade/processes", "upgrade/in-place")
  ]
}

/** Scales up the compatibility scripts' timeouts, so that only a hang reaches them. */
const compatEnv = { SHOAL_COMPAT_PATIENCE: "10" }

/** The timeout for a hung suite, far above what the slowest one needs. */
const hangs = 3_600_000

const mostOutput = 4_000_000
const failureLines = 80
const failureStart = /^ FAIL |^FAILED/
const mostNamed = 5

const print = (text: string): void => void process.stdout.write(`${text}\n`)

const { positionals: named, values } = parseArgs({
  allowPositionals: true,
  options: { extended: { type: "boolean", default: false } }
})

/** Unless `isLive`, the suite's output is held until it ends. */
const run = async ({ args, command, name, ...suite }: Suite, testRun: TestRun.TestRun, isLive: boolean) => {
  print(`
==== ${name}${isLive ? "" : " started"}`)
  const began = performance.now()
  const tarball = Installed.isShared() ? { SHOAL_COMPAT_PACKAGE: Installed.get().tarball } : {}
  const env = { ...process.env, ...compatEnv, ...tarball, ...suite.env, ...testRun.env }
  const child = spawn(command, args, { cwd: root, stdio: ["ignore", "pipe", "pipe"], env })
  let output = ""
  let stdoutEnd = ""
  const record = (text: string): void => {
    if (isLive) process.stdout.write(text)
    output = (output + text).slice(-mostOutput)
  }
  child.stderr.setEncoding("utf8").on("data", record)
  child.stdout.setEncoding("utf8").on("data", record).on("data", (text) => stdoutEnd = (stdoutEnd + text).slice(-1000))
  child.on("error", (error) => record(`${error.message}\n`))
  const limit = setTimeout(() => child.kill("SIGKILL"), hangs)
  const code = await new Promise<number | null>((resolve) => child.on("close", resolve))
  clearTimeout(limit)
  const left = await testRun.leftovers()
  for (const one of left) record(`${TestRun.render(one)}\n`)
  if (!isLive) print(`\n==== ${name}\n${output}`)
  const counts = Summary.judge(stdoutEnd, left.length > 0 ? 1 : code)
  return { name, counts, output, seconds: (performance.now() - began) / 1000 }
}

/** The start of vitest's list of failures, or else the output around a script's failure, whose cause may come first. */
const failureOf = (output: string): string => {
  const lines = stripVTControlCharacters(output).trimEnd().split("\n")
  const first = lines.findIndex((line) => failureStart.test(line))
  const from = lines[first]?.startsWith("FAILED") === true ? Math.max(0, first - failureLines / 2) : first
  return (first < 0 ? lines.slice(-failureLines) : lines.slice(from, from + failureLines)).join("\n")
}

/** The failures of several suites can be longer than the log that a CI service shows, so each is named again. */
const failedTests = (output: string): ReadonlyArray<string> =>
  stripVTControlCharacters(output).split("\n").filter((line) => failureStart.test(line)).slice(0, mostNamed)

const report = (results: ReadonlyArray<Result>, times: ReadonlyArray<readonly [string, number]>): void => {
  const row = (name: string, seconds: number): string => `${name.padEnd(22)} ${seconds.toFixed(0).padStart(5)} s`
  for (const { counts, name, output } of results) {
    if (counts.failed > 0) print(`\n==== ${name} failed\n${failureOf(output)}`)
  }
  print("")
  for (const { counts, name, output, seconds } of results) {
    print(`${row(name, seconds)}  ${Summary.render(counts)}`)
    for (const line of counts.failed > 0 ? failedTests(output) : []) print(`  ${line.trim()}`)
  }
  print("")
  for (const [name, seconds] of times) print(row(`stage ${name}`, seconds))
  print(row("elapsed", performance.now() / 1000))
  const sum = results.map(({ counts }) => counts).reduce(Summary.add)
  print(Summary.render(sum))
  process.exitCode = sum.failed === 0 ? 0 : 1
}

const all = [...stages, extendedStage]
const names = [...new Set(all.flatMap(({ name, suites }) => [name, ...suites.map((suite) => suite.name)]))]
const unknown = named.filter((name) => !names.includes(name))
if (unknown.length > 0) {
  process.stderr.write(`suites: no suite ${unknown.join(", ")}; there are ${names.join(", ")}\n`)
  process.exit(2)
}

/** A suite takes precedence over the stage of the same name. */
const select = (stage: Stage): ReadonlyArray<Suite> =>
  named.length === 0
    ? (stage === extendedStage) === values.extended ? stage.suites : []
    : stage.suites.some(({ name }) => name === stage.name) || !named.includes(stage.name)
    ? stage.suites.filter(({ name }) => named.includes(name))
    : stage.suites

const testRuns = [TestRun.begin(), TestRun.begin()] as const
const results: Array<Result> = []
const times: Array<readonly [string, number]> = []
for (const stage of all) {
  const queue = [...select(stage)]
  if (queue.length === 0) continue
  const began = performance.now()
  if (stage.isGate !== true && !Installed.isShared()) {
    print("\n==== packing and installing")
    process.env[Installed.variable] = Installed.install(TestRun.begin().folder).prefix
  }
  const isLive = stage.lanes === 1 || queue.length === 1
  await Promise.all(
    testRuns.slice(0, stage.lanes).map(async (testRun) => {
      for (let suite = queue.shift(); suite !== undefined; suite = queue.shift()) {
        results.push(await run(suite, testRun, isLive))
      }
    })
  )
  times.push([stage.name, (performance.now() - began) / 1000])
  if (stage.isGate === true && results.some(({ counts }) => counts.failed > 0)) break
}
report(results, times)
