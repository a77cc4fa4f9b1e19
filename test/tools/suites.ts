/** Runs the named test suites, or all of them: `node test/tools/suites.ts [NAME ...]`.
 *
 * The last line of output is the total: `N passed, N failed`. */
import { spawn } from "node:child_process"
import * as Path from "node:path"
import process from "node:process"
import * as Summary from "./Summary.ts"
import * as TestRun from "./TestRun.ts"

interface Suite {
  readonly name: string
  readonly command: string
  readonly args: ReadonlyArray<string>
}

const root = Path.resolve(import.meta.dirname, "../..")

/** A project in `vitest.config.ts`. */
const vitest = (name: string): Suite => ({
  name,
  command: process.execPath,
  args: ["node_modules/vitest/vitest.mjs", "run", "--config", "test/vitest.config.ts", "--project", name]
})

/** An npm script, counted as one test. */
const npm = (name: string): Suite => ({ name, command: "npm", args: ["run", name] })

/** A bash script, counted as one test unless it prints its own summary line. */
const bash = (name: string, file: string): Suite => ({ name, command: "bash", args: [file] })

const suites: ReadonlyArray<Suite> = [
  npm("check"),
  npm("lint"),
  npm("unused"),
  { name: "unit", command: "npm", args: ["test"] },
  vitest("long"),
  vitest("clusters"),
  { name: "lifecycle", command: process.execPath, args: ["test/lifecycle/main.ts"] },
  { name: "lifecycle-real", command: process.execPath, args: ["test/lifecycle/main.ts", "--real"] },
  vitest("browser"),
  vitest("platforms"),
  bash("packages", "test/packages/run.sh"),
  vitest("apps"),
  bash("compat-api", "test/compat/api.sh"),
  bash("compat-cli", "test/compat/cli.sh"),
  bash("compat-data", "test/compat/data.sh"),
  bash("compat-old-node", "test/install/old-node.sh"),
  bash("compat-0.2.0", "test/compat/0.2.0/all.sh"),
  bash("compat-0.3.0", "test/compat/0.3.0/all.sh"),
  { name: "install", command: process.execPath, args: ["test/install/main.ts"] }
]

/** Scales up the compatibility scripts' timeouts, so that only a hang reaches them. */
const compatEnv = { SHOAL_COMPAT_PATIENCE: "10" }

/** The timeout for a hung suite, far above what the slowest one needs. */
const hangs = 3_600_000

const run = ({ args, command }: Suite): Promise<readonly [end: string, code: number | null]> =>
  new Promise((resolve) => {
    const child = spawn(command, args, {
      cwd: root,
      stdio: ["ignore", "pipe", "inherit"],
      env: { ...process.env, ...compatEnv }
    })
    const limit = setTimeout(() => child.kill("SIGKILL"), hangs)
    let end = ""
    child.stdout.on("data", (part: Buffer) => {
      process.stdout.write(part)
      end = (end + part.toString("latin1")).slice(-1000)
    })
    child.on("error", (error) => process.stderr.write(`${error.message}\n`))
    child.on("close", (code) => {
      clearTimeout(limit)
      resolve([end, code])
    })
  })

const named = process.argv.slice(2)
const unknown = named.filter((name) => !suites.some((suite) => suite.name === name))
if (unknown.length > 0) {
  process.stderr.write(
    `suites: no suite ${unknown.join(", ")}; there are ${suites.map(({ name }) => name).join(", ")}\n`
  )
  process.exit(2)
}
const testRun = TestRun.begin()
const results: Array<readonly [name: string, counts: Summary.Counts, seconds: number]> = []
for (const suite of suites.filter(({ name }) => named.length === 0 || named.includes(name))) {
  process.stdout.write(`\n==== ${suite.name}\n`)
  const began = performance.now()
  const [end, code] = await run(suite)
  const left = await testRun.leftovers()
  for (const one of left) process.stdout.write(`${TestRun.render(one)}\n`)
  results.push([suite.name, Summary.judge(end, left.length > 0 ? 1 : code), (performance.now() - began) / 1000])
}
process.stdout.write("\n")
for (const [name, counts, seconds] of results) {
  process.stdout.write(`${name.padEnd(12)} ${seconds.toFixed(0).padStart(5)} s  ${Summary.render(counts)}\n`)
}
const sum = results.map(([, counts]) => counts).reduce(Summary.add)
process.stdout.write(`${Summary.render(sum)}\n`)
process.exitCode = sum.failed === 0 ? 0 : 1
