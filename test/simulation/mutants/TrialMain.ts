/** Runs the simulations that `Trials.ts` requests, and sends it their violations. A mutant is applied as its files
 * load, so each needs a process of its own. */
import * as Effect from "effect/Effect"
import * as Module from "node:module"
import * as Path from "node:path"
import process from "node:process"
import { pathToFileURL } from "node:url"
import * as Mutant from "./Mutant.ts"
import type { Outcome, Request, Run } from "./Trials.ts"

const { mutant, runs }: Request = JSON.parse(process.argv[2] ?? "")

if (mutant !== undefined) {
  const sources = new Map(
    Mutant.patch(mutant).entries().map(([file, source]) => [pathToFileURL(Path.join(Mutant.root, file)).href, source])
  )
  Module.registerHooks({
    load: (url, context, next) => {
      const source = sources.get(url)
      return source === undefined ? next(url, context) : { ...next(url, context), source }
    }
  })
}

// Many calls fail, and their stack traces are costly.
Error.stackTraceLimit = 0

const simulate = async ({ features, only, seed, simulation, size }: Run): Promise<ReadonlyArray<string>> => {
  if (simulation === "lifecycle") {
    const Sweep = await import("../lifecycle/Sweep.ts")
    const SimDriver = await import("../lifecycle/SimDriver.ts")
    const generate = Sweep.generators.get(only)
    if (generate === undefined) throw new Error(`unknown type of scenario: ${only}`)
    const failure = await Sweep.play(generate(seed), { makeDriver: SimDriver.make })
    return failure === undefined ? [] : [`[${failure.violation.property}] ${failure.violation.message}`]
  }
  if (simulation === "workflow" && only === "generated") {
    const Trial = await import("../workflow/Trial.ts")
    return [await Trial.run({ api: Trial.effect, seed, faults: false }) ?? []].flat()
  }
  if (simulation === "workflow") {
    const modules = await Promise.all([
      import("../../sdk/workflow/Shop.ts"),
      import("../../sdk/workflow/Inline.ts"),
      import("../../platform/workflows/Rescues.ts")
    ])
    const run = modules.find(({ scenarios }) => only in scenarios)?.scenarios[only]
    if (run === undefined) throw new Error(`unknown scenario: ${only}`)
    return run().then(() => [], (error: unknown) => [`[continues] ${String(error)}`])
  }
  if (simulation === "sql") return (await (await import("../sql/History.ts")).run({ seed })).violations
  if (simulation === "network") return (await import("../network/Conditions.ts")).run(only as never, { seed })
  if (simulation === "jobs") return (await import("../lease/Outages.ts")).run({ seed, only })
  const options = { seed, size, only: [only] as Array<never> }
  if (simulation === "lease") return [await (await import("../lease/History.ts")).run(options) ?? []].flat()
  if (simulation === "kv") return (await import("../kv/Histories.ts")).run({ ...options, ...features })
  if (simulation === "maps") return Effect.runPromise((await import("../replicated/history/Schedules.ts")).run(options))
  const Contract =
    await (simulation === "election" ? import("../election/Contract.ts") : import("../replicated/Contract.ts"))
  const found = await Effect.runPromise(Contract.run(options))
  return found ? [found] : []
}

const outcomes: Array<Outcome> = []
for (const run of runs) {
  const violations = await simulate(run)
  outcomes.push({ ...run, violations })
  if (mutant !== undefined && Mutant.isDetected(mutant, violations)) break
}
process.send?.(outcomes, () => process.exit(0))
