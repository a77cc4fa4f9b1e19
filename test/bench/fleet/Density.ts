/** Counts the functions that stay warm on one node with limited memory. */
import { setTimeout as sleep } from "node:timers/promises"
import * as ProcessTree from "../functions/ProcessTree.ts"
import * as Goal from "../Goal.ts"
import { sum, summarize, tally } from "./Figures.ts"
import * as Fleet from "./Fleet.ts"
import * as Handlers from "./Handlers.ts"

/** Each round calls every function once, after a pause of `settle` seconds. */
export const defaults = {
  functions: 1000,
  group: "",
  handler: "trivial",
  isolation: "required",
  rounds: 3,
  settle: 10,
  root: 1
}

export const run = async (options: typeof defaults): Promise<boolean> => {
  const { functions, group, handler, isolation, root, rounds, settle } = options
  const codes = await Handlers.generate(handler, functions)
  const measureMemory = (): number => sum(Fleet.processes().map(ProcessTree.memoryOf))
  await Fleet.start(0, isolation, { isRoot: root === 1 })
  const emptyMb = measureMemory()
  await Fleet.inTurn(codes, ([name, code]) => Fleet.mustDeploy(name, code, { group }))

  const outcomes = await Fleet.inTurn(Array(rounds).keys(), async (round) => {
    await sleep(1000 * settle)
    const results = await Fleet.inTurn(codes.keys(), (name) => Handlers.call(0, name))
    const failures = results.filter(({ isRight }) => !isRight)
    const waited = results.filter(({ headers }) => "x-shoal-start-wait" in headers).length
    console.log(`round ${round + 1}: ${summarize(results)}; ${waited} calls waited for a start`)
    if (failures.length > 0) console.log(tally(failures.map(Fleet.describe)))
    return { failed: failures.length, waited }
  })
  const warm = await Fleet.countWarm()
  const usedMb = measureMemory()
  const failed = sum(outcomes.map((outcome) => outcome.failed))
  const waited = sum(outcomes.map((outcome) => outcome.waited))
  const kills = Fleet.kernelKills(0)
  console.log(
    `${warm} of ${functions} functions are warm, in ${usedMb.toFixed(0)} MB`,
    `(${
      ((usedMb - emptyMb) / warm).toFixed(2)
    } MB each); ${waited} calls waited; ${failed} failed; kernel kills ${kills}`
  )
  Goal.report("every function is warm, and no call waits for a start", warm === functions && waited === 0)
  return failed === 0 && kills === 0
}
