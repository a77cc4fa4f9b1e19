/** Runs simulations in child processes, with or without a mutant. */
import { execFile, fork } from "node:child_process"
import { once } from "node:events"
import * as Fs from "node:fs"
import { tmpdir } from "node:os"
import * as Path from "node:path"
import process from "node:process"
import * as Installed from "../../tools/Installed.ts"
import * as Lifecycle from "../lifecycle/Mutants.ts"
import * as Mutant from "./Mutant.ts"

export interface Run extends Pick<Mutant.Mutant, "features" | "only" | "simulation" | "size"> {
  readonly seed: number
}

export interface Outcome extends Run {
  /** Each names its property in brackets. */
  readonly violations: ReadonlyArray<string>
}

export interface Request {
  /** Without one, the runs use the unchanged source. With one, they end when it is detected. */
  readonly mutant?: Mutant.Mutant
  readonly runs: ReadonlyArray<Run>
}

/** Every process loads the same sources, and the cache spares it from stripping their types again. */
const compileCache = process.env["NODE_COMPILE_CACHE"] ?? Path.join(Mutant.root, "node_modules/.cache/compiled")

export const simulate = async (request: Request): Promise<ReadonlyArray<Outcome>> => {
  const child = fork(Path.join(import.meta.dirname, "TrialMain.ts"), [JSON.stringify(request)], {
    execArgv: ["--max-semi-space-size=64"],
    env: { ...process.env, NODE_COMPILE_CACHE: compileCache }
  })
  let outcomes: ReadonlyArray<Outcome> | undefined
  child.on("message", (message) => outcomes = message as ReadonlyArray<Outcome>)
  await once(child, "close")
  if (outcomes === undefined) throw new Error(`the simulation exited with ${child.exitCode ?? child.signalCode}`)
  return outcomes
}

/** Runs the scenario for real processes, and returns its violations. Real nodes run an installed package, so a mutant
 * needs its own. */
export const runReal = async (mutant?: Mutant.Mutant): Promise<ReadonlyArray<string>> => {
  const folder = Fs.mkdtempSync(Path.join(tmpdir(), "shoal-mutant-"))
  try {
    const { prefix } = mutant === undefined ? Installed.get() : Installed.install(folder, Mutant.patch(mutant))
    const main = Path.join(import.meta.dirname, "../lifecycle/main.ts")
    const args = [main, "--real", "--keep-going", "--scenario", JSON.stringify(Lifecycle.realScenario)]
    const env = { ...process.env, [Installed.variable]: prefix }
    return await new Promise((resolve) => {
      execFile(process.execPath, args, { env }, (error, stdout, stderr) => {
        resolve(error === null ? [] : stdout.match(/^FAILED .*/gm) ?? [stdout + stderr])
      })
    })
  } finally {
    Fs.rmSync(folder, { recursive: true, force: true })
  }
}
