/** Runs the named test suites, or all of them: `node test/tools/suites.ts [NAME ...]`.
 *
 * Three lanes take suites from a shared queue. The output ends with the failures, the time of each suite, and
 * the total: `N passed, N failed`. */
import { spawn } from "node:child_process"
import * as Fs from "node:fs"
import * as Os from "node:os"
import * as Path from "node:path"
import process from "node:process"
import { stripVTControlCharacters } from "node:util"
import * as Built from "../platforms/Built.ts"
import * as Summary from "./Summary.ts"
import * as TestRun from "./TestRun.ts"

interface Suite {
  readonly name: string
  readonly command: string
  readonly args: ReadonlyArray<string>
  /** The suite does not depend on real time, so it runs at a lower priority than the other lanes. */
  readonly yields?: boolean
  /** The suite uses `dist`, which is built once for all suites. */
  readonly needsBuild?: boolean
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
const vitest = (name: string): Suite =>
  node(name, "node_modules/vitest/vitest.mjs", "run", "--config", "test/vitest.config.ts", "--project", name)

/** An npm script, counted as one test. */
const npm = (name: string, ...args: ReadonlyArray<string>): Suite => ({
  name,
  command: "npm",
  args: ["run", name, "--", ...args]
})

/** A bash script, counted as one test unless it prints its own summary line. */
const bash = (name: string, file: string): Suite => ({ name, command: "bash", args: [file] })

const withBuild = (suite: Suite): Suite => ({ ...suite, needsBuild: true })

/** These mostly wait for real processes. The longest come first, so that the lanes finish together. */
const waiting: ReadonlyArray<Suite> = [
  withBuild(vitest("clusters")),
  withBuild(vitest("platforms")),
  withBuild(bash("packages", "test/packages/run.sh")),
  bash("compat-0.3.0", "test/compat/0.3.0/all.sh"),
  withBuild(vitest("io")),
  bash("compat-0.2.0", "test/compat/0.2.0/all.sh"),
  bash("compat-old-node", "test/install/old-node.sh"),
  withBuild(node("install", "test/install/main.ts")),
  { name: "test", command: "npm", args: ["test"] },
  withBuild(node("lifecycle-real", "test/lifecycle/main.ts", "--real")),
  withBuild(vitest("browser")),
  withBuild(vitest("apps")),
  bash("compat-data", "test/compat/data.sh"),
  bash("compat-api", "test/compat/api.sh")
]

/** These only compute, so they share one lane. */
const computing: ReadonlyArray<Suite> = [
  npm("lint"),
  vitest("long"),
  node("lifecycle", "--max-semi-space-size=64", "test/lifecycle/main.ts")
].map((suite) => ({ ...suite, yields: true }))

/** This needs idle CPUs, so it runs once all lanes have finished. */
const alone: ReadonlyArray<Suite> = [withBuild(vitest("alone"))]

/** The CLI script assumes that no failover happens, so it runs last, with a CPU to itself. The static checks use
 * another, with one type checker, because parallel checkers repeat much of each other's work. */
const last: ReadonlyArray<ReadonlyArray<Suite>> = [
  [bash("compat-cli", "test/compat/cli.sh")],
  [npm("check", "--checkers", "1"), npm("unused")].map((suite) => ({ ...suite, yields: true }))
]

/** Scales up the compatibility scripts' timeouts, so that only a hang reaches them. */
const compatEnv = { SHOAL_COMPAT_PATIENCE: "10" }

/** The timeout for a hung suite, far above what the slowest one needs. */
const hangs = 3_600_000

/** Low enough to favor the other lanes, but not to starve a simulation until it times out. */
const yieldingNiceness = 5

const mostOutput = 4_000_000
const failureLines = 80
const failureStart = /^ FAIL |^FAILED/
const mostNamed = 5

const print = (text: string): void => void process.stdout.write(`${text}\n`)

const named = process.argv.slice(2)
const isNamed = ({ name }: Suite): boolean => named.length === 0 || named.includes(name)

/** With several suites, a suite's output is held until it ends. */
const isLive = named.length === 1

const run = async ({ args, command, name, needsBuild, yields }: Suite, testRun: TestRun.TestRun): Promise<Result> => {
  print(`\n==== ${name}${isLive ? "" : " started"}`)
  const began = performance.now()
  // If the build fails, the suite builds again and reports the error.
  const built = needsBuild === true ? await Built.build().then(() => Built.reused, () => ({})) : {}
  const env = { ...process.env, ...compatEnv, ...built, ...testRun.env }
  const child = spawn(command, args, { cwd: root, stdio: ["ignore", "pipe", "pipe"], env })
  if (yields === true && child.pid !== undefined) Os.setPriority(child.pid, yieldingNiceness)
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

/** Empties each queue in turn. */
const runLane = async (...queues: ReadonlyArray<Array<Suite>>): Promise<ReadonlyArray<Result>> => {
  const testRun = TestRun.begin()
  const results: Array<Result> = []
  for (const queue of queues) {
    for (let suite = queue.shift(); suite !== undefined; suite = queue.shift()) results.push(await run(suite, testRun))
  }
  return results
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

const names = [...waiting, ...computing, ...alone, ...last.flat()].map(({ name }) => name)
const unknown = named.filter((name) => !names.includes(name))
if (unknown.length > 0) {
  process.stderr.write(`suites: no suite ${unknown.join(", ")}; there are ${names.join(", ")}\n`)
  process.exit(2)
}
// One lane must not change the checkout's root while another copies it.
Fs.mkdirSync(Path.join(root, "dist"), { recursive: true })
const shared = waiting.filter(isNamed)
const lanes = [runLane(computing.filter(isNamed), shared), runLane(shared), runLane(shared)]
const results = [
  ...await Promise.all(lanes),
  await runLane(alone.filter(isNamed)),
  ...await Promise.all(last.map((lane) => runLane(lane.filter(isNamed))))
].flat()
for (const { counts, name, output } of results) {
  if (counts.failed > 0) print(`\n==== ${name} failed\n${failureOf(output)}`)
}
print("")
for (const { counts, name, output, seconds } of results) {
  print(`${name.padEnd(16)} ${seconds.toFixed(0).padStart(5)} s  ${Summary.render(counts)}`)
  for (const line of counts.failed > 0 ? failedTests(output) : []) print(`  ${line.trim()}`)
}
print(`${"elapsed".padEnd(16)} ${(performance.now() / 1000).toFixed(0).padStart(5)} s`)
const sum = results.map(({ counts }) => counts).reduce(Summary.add)
print(Summary.render(sum))
process.exitCode = sum.failed === 0 ? 0 : 1
