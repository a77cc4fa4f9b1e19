/** Benchmarks for web apps: `npm run bench -- web [--only NAME,NAME --rounds N --seconds N]`. */
import process from "node:process"
import { parseArgs } from "node:util"
import * as Programs from "../../tools/Programs.ts"
import { machine } from "../Row.ts"
import type { Benchmark } from "./Comparison.ts"
import * as Https from "./Https.ts"
import * as IdleSockets from "./IdleSockets.ts"
import * as ManyDomains from "./ManyDomains.ts"
import * as NextApp from "./NextApp.ts"
import * as StaticFiles from "./StaticFiles.ts"

/** The benchmarks, by their `--only` name. */
const registry = new Map<string, { readonly run: Benchmark; readonly needs: ReadonlyArray<Programs.Name> }>([
  ["next", { run: NextApp.throughput, needs: ["wrk"] }],
  ["cold-start", { run: NextApp.coldStart, needs: [] }],
  ["static", { run: StaticFiles.run, needs: ["wrk"] }],
  ["sockets", { run: IdleSockets.run, needs: ["ps"] }],
  ["https", { run: Https.run, needs: ["h2load", "caddy", "openssl"] }],
  ["domains", { run: ManyDomains.run, needs: ["wrk"] }]
])

const names = [...registry.keys()].join(",")
const { values } = parseArgs({
  options: {
    only: { type: "string", default: names },
    rounds: { type: "string", default: "7" },
    seconds: { type: "string", default: "1" }
  }
})
const selected = values.only.split(",").map((name) => {
  const benchmark = registry.get(name)
  if (benchmark === undefined) throw new Error(`unknown benchmark "${name}"; choose from ${names}`)
  return benchmark
})
Programs.need(...selected.flatMap(({ needs }) => needs))

process.stdout.write(`${machine}\n\n| | unit | median | control | ratio |\n|---|---|---|---|---|\n`)
for (const benchmark of selected) {
  const rows = await benchmark.run({ rounds: Number(values.rounds), seconds: Number(values.seconds) })
  for (const { control, name, p50, unit } of rows) {
    const versus = control === null
      ? "|"
      : `${control.name}: ${control.p50.toFixed(0)} | ${(p50 / control.p50).toFixed(2)}`
    process.stdout.write(`| ${name} | ${unit} | ${p50} | ${versus} |\n`)
  }
}
