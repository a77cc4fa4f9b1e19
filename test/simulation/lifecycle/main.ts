/** The command line of the lifecycle test: `npm run sim -- lifecycle --help`. */
import { spawnSync } from "node:child_process"
import * as Fs from "node:fs"
import { tmpdir } from "node:os"
import * as Path from "node:path"
import process from "node:process"
import { parseArgs } from "node:util"
import * as Conditions from "./Conditions.ts"
import * as Faults from "./Faults.ts"
import * as Namespaces from "./Namespaces.ts"
import * as Scenario from "./Scenario.ts"
import * as VolumeOperator from "./VolumeOperator.ts"

const usage = `Usage: npm run sim -- lifecycle [OPTIONS]

Runs seeded sequences of routine operations and partial failures, and checks the cluster against a model.
Each seed has one scenario of each type.

  --seeds N        run N seeds (default: 15 routine scenarios, and ${Faults.kinds.length} of each other type)
  --seed S         start at seed S; on its own, run only that seed
  --only TYPE      run only "routine" scenarios, "volumes", "conditions", "faults", or one kind of fault:
                   ${Faults.kinds.join(", ")}
  --minutes M      keep starting seeds for M minutes
  --scenario JSON  replay the steps that a failure printed
  --real           use real processes (Linux, as root); on its own, run one short fixed scenario
  --keep-going     list every failing seed instead of shrinking the first
  --verbose        print each step, and the nodes' logs instead of shrinking a failure`

const exitWithUsage = (problem: string): never => {
  console.error(`${problem}\n\n${usage}`)
  return process.exit(2)
}

const parseFlags = () => {
  const [text, flag] = [{ type: "string" }, { type: "boolean", default: false }] as const
  try {
    return parseArgs({
      options: {
        seeds: text,
        seed: text,
        minutes: text,
        scenario: text,
        only: text,
        real: flag,
        "keep-going": flag,
        verbose: flag,
        help: flag,
        sandboxed: flag
      }
    }).values
  } catch (error) {
    return exitWithUsage(error instanceof Error ? error.message : String(error))
  }
}

const flags = parseFlags()

const [seed, seeds, minutes] = (["seed", "seeds", "minutes"] as const).map((name) => {
  const text = flags[name]
  if (text === undefined) return undefined
  return /^[1-9]\d{0,8}$/.test(text) ? Number(text) : exitWithUsage(`--${name} needs a positive integer, not "${text}"`)
})

const { only } = flags
const kind = Faults.kinds.find((each) => each === only)
if (only !== undefined && !["routine", "volumes", "conditions", "faults"].includes(only) && kind === undefined) {
  exitWithUsage(`--only needs "routine", "volumes", "conditions", "faults" or a kind of fault, not "${only}"`)
}

function* scenarios(): Generator<Scenario.Scenario, void> {
  if (flags.scenario !== undefined) return yield JSON.parse(flags.scenario) as Scenario.Scenario
  if (flags.real && (seed ?? seeds ?? minutes ?? only) === undefined) return yield Scenario.smoke
  const count = seeds ?? (minutes !== undefined ? Infinity : seed === undefined ? 15 : 1)
  const deadline = performance.now() + (minutes ?? Infinity) * 60_000
  for (let i = 0; i < count && performance.now() < deadline; i++) {
    if (only === undefined || only === "routine") yield Scenario.generate((seed ?? 1) + i)
    const isExtra = (seed ?? seeds ?? minutes) === undefined && i >= Faults.kinds.length
    if (isExtra) continue
    if (only === undefined || only === "faults" || kind !== undefined) yield Faults.generate((seed ?? 1) + i, kind)
    if (only === "volumes" || (only === undefined && !flags.real)) yield VolumeOperator.generate((seed ?? 1) + i)
    if (only === "conditions" || (only === undefined && !flags.real)) yield Conditions.generate((seed ?? 1) + i)
  }
}

const rerunInSandbox = (): boolean => {
  if (!Namespaces.isSupported()) {
    exitWithUsage("Cannot create namespaces: install iproute2 and util-linux, and run as root.")
  }
  const directory = Fs.mkdtempSync(Path.join(tmpdir(), "shoal-"))
  const [command, ...args] = Namespaces.sandbox
  // These signals reach the sandbox through the process group. Outlive it to remove the directory.
  for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => {})
  const { status } = spawnSync(command, [...args, ...process.argv, "--sandboxed"], {
    env: { ...process.env, TMPDIR: directory },
    stdio: "inherit"
  })
  Fs.rmSync(directory, { recursive: true, force: true, maxRetries: 10 })
  return status === 0
}

const loadDriver = async () => {
  if (!flags.real) return (await import("./SimDriver.ts")).make
  const { RealDriver } = await import("./RealDriver.ts")
  Namespaces.createBridge()
  return (scenario: Scenario.Scenario) => new RealDriver(scenario)
}

const main = async (): Promise<boolean> => {
  const { "keep-going": keepGoing, real, sandboxed, verbose } = flags
  if (real && !sandboxed) return rerunInSandbox()
  const { run } = await import("./Sweep.ts")
  return run(scenarios(), { makeDriver: await loadDriver(), real, verbose, keepGoing })
}

if (flags.help) console.log(usage)
else process.exitCode = await main() ? 0 : 1
