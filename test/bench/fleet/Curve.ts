/** Measures the CPU time per call as the calls are spread over more functions, and plots it. */
import * as Fs from "node:fs"
import * as Programs from "../../tools/Programs.ts"
import { load, type Sample, startCluster, startWorkerd, verify } from "./Contestant.ts"
import { quantile, sum } from "./Figures.ts"
import * as Fleet from "./Fleet.ts"
import * as Handlers from "./Handlers.ts"
import * as LineChart from "./LineChart.ts"

export const defaults = {
  sizes: "1,10,25,50,100,200",
  handler: "trivial",
  isolation: "required",
  connections: 48,
  warmup: 20,
  seconds: 3,
  rounds: 3,
  plot: ""
}

export const run = async (options: typeof defaults): Promise<boolean> => {
  Programs.need("wrk")
  const sizes = options.sizes.split(",").map(Number).sort((a, b) => a - b)
  const functions = Math.max(...sizes)
  const codes = await Handlers.generate(options.handler, functions)
  const node = { ...options, entry: Fleet.cli, nodes: 1 }
  const contestants = [
    await startCluster("Shoal, separate", codes, { ...node, group: "", seed: 0 }),
    ...await startWorkerd(codes),
    await startCluster("Shoal, in a group", codes, { ...node, group: "all", seed: 2 })
  ]
  const verifyAll = async () => sum(await Fleet.inTurn(contestants, (one) => verify(one, [...codes.keys()])))
  if (await verifyAll() > 0) return false
  const warmups = await Fleet.inTurn(
    contestants,
    (one) => load(one, { ...options, functions, seconds: options.warmup })
  )
  const samples: Array<Sample> = []
  for (let round = 0; round < options.rounds; round++) {
    for (const size of sizes) {
      samples.push(...await Fleet.inTurn(contestants, (one) => load(one, { ...options, functions: size })))
    }
  }
  const series = contestants.map((contestant) => ({
    name: contestant.name,
    values: sizes.map((size) =>
      quantile(samples.filter((_) => _.contestant === contestant && _.functions === size).map((_) => _.micros), 0.5)
    )
  }))
  console.log(`µs of CPU time per call, with ${sizes.join(", ")} functions`)
  for (const { name, values } of series) console.log(`${name}: ${values.map(Math.round).join(", ")}`)
  const failed = sum([...warmups, ...samples].map((sample) => sample.failed)) + await verifyAll()
  console.log(`${failed} calls failed`)
  if (failed === 0 && options.plot !== "") {
    const labels = { title: "CPU time per call, in µs", axis: "Functions that share the calls" }
    Fs.writeFileSync(options.plot, LineChart.render({ ...labels, positions: sizes, series }))
  }
  return failed === 0
}
