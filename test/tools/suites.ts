/** Runs CI's test suites in stages: `node test/tools/suites.ts [--gate|--full|--extended] [SUITE_OR_STAGE ...]`.
 *
 * Without a level, it runs the gate, or else the named suites in full. `Levels.ts` lists them.
 *
 * The package is packed and installed once, and every suite uses that installation. The output ends with the failures,
 * the time of each suite and stage, and the total: `N passed, N failed`. */
import { spawn } from "node:child_process"
import * as Path from "node:path"
import process from "node:process"
import { parseArgs, stripVTControlCharacters } from "node:util"
import * as Installed from "./Installed.ts"
import * as Levels from "./Levels.ts"
import * as Programs from "./Programs.ts"
import * as Summary from "./Summary.ts"
import * as TestRun from "./TestRun.ts"

interface Result {
  readonly name: string
  readonly counts: Summary.Counts
  readonly seconds: number
  readonly output: string
}

const root = Path.resolve(import.meta.dirname, "../..")

/** Scales up the compatibility scripts' timeouts, so that only a hang reaches them. */
const compatEnv = { SHOAL_COMPAT_PATIENCE: "10" }

/** The default timeout for a hung suite. */
const hangs = 3_600_000

const mostOutput = 4_000_000
const failureLines = 80
const failureStart = /^ FAIL |^FAILED/
const mostNamed = 5

const print = (text: string): void => void process.stdout.write(`${text}\n`)

const { positionals: named, values } = parseArgs({
  allowPositionals: true,
  options: { gate: { type: "boolean" }, full: { type: "boolean" }, extended: { type: "boolean" } }
})

/** Unless `isLive`, the suite's output is held until it ends. */
const run = async ({ args, command, name, ...suite }: Levels.Suite, testRun: TestRun.TestRun, isLive: boolean) => {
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
  const limit = setTimeout(() => child.kill("SIGKILL"), suite.timeoutMs ?? hangs)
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

const given = (["gate", "full", "extended"] as const).filter((level) => values[level])
const levels: ReadonlyArray<Levels.Level> = given.length > 0
  ? given
  : named.length > 0
  ? ["full", "extended"]
  : ["gate"]
const onRequest = named.length > 0 && levels.includes("extended") ? [Levels.onRequest] : []
const all = [...levels.flatMap((level) => Levels.stages[level]), ...onRequest]
const names = [...new Set(all.flatMap(({ name, suites }) => [name, ...suites.map((suite) => suite.name)]))]
const unknown = named.filter((name) => !names.includes(name))
if (unknown.length > 0) {
  process.stderr.write(`suites: no suite ${unknown.join(", ")}; there are ${names.join(", ")}\n`)
  process.exit(2)
}

const select = (stage: Levels.Stage): ReadonlyArray<Levels.Suite> =>
  stage.suites.filter(({ name }) => named.length === 0 || named.includes(stage.name) || named.includes(name))

const privileged = all.flatMap(select).filter(({ needsRoot }) => needsRoot).map(({ name }) => name)
if (process.getuid?.() !== 0 && privileged.length > 0) {
  print(`Some tests in these suites need root, and will fail or be skipped: ${privileged.join(", ")}`)
}
const missing = Programs.describeMissing(all.flatMap(select).flatMap(({ needs = [] }) => needs))
if (missing !== undefined) print(`${missing} Or use .ci/run, which installs everything that the suites need.`)

const testRuns = [TestRun.begin(), TestRun.begin()] as const
const results: Array<Result> = []
const times: Array<readonly [string, number]> = []
for (const stage of all) {
  const queue = [...select(stage)]
  if (queue.length === 0) continue
  const began = performance.now()
  if (stage.isStatic !== true && !Installed.isShared()) {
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
  if (stage.isStatic === true && results.some(({ counts }) => counts.failed > 0)) break
}
report(results, times)
