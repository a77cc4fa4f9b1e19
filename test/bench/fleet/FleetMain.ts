/** Runs `SCENARIO name=value...` in the namespaces of `run.sh`. Exits with code 1 if one of its checks fails. */
import { execFileSync } from "node:child_process"
import process from "node:process"
import * as Changes from "./Changes.ts"
import * as Curve from "./Curve.ts"
import * as Density from "./Density.ts"
import * as Everyday from "./Everyday.ts"
import * as Growth from "./Growth.ts"
import * as Hogs from "./Hogs.ts"
import * as Light from "./Light.ts"
import * as Policy from "./Policy.ts"
import * as Project from "./Project.ts"
import * as Realistic from "./realistic/Realistic.ts"
import * as Spread from "./Spread.ts"
import * as Starts from "./Starts.ts"
import * as Stateful from "./Stateful.ts"
import * as Trace from "./Trace.ts"
import * as Waits from "./waits/Waits.ts"

const [name, ...pairs] = process.argv.slice(2)

const usage = (problem: string): never => {
  console.error(
    `${problem}\nusage: npm run bench -- fleet SCENARIO [name=value...]`
  )
  return process.exit(2)
}

const step = name === "realistic" ? "(gradual|rotate|restart|add|upgrade|misbehave)" : "(restart|add|upgrade)"

const part = `(${Waits.names.join("|")})`

const formats: Readonly<Record<string, RegExp>> = {
  isolation: /^(required|off)$/,
  timers: /^(aligned|random)$/,
  sizes: /^[1-9]\d*(,[1-9]\d*)*$/,
  nodes: /^[1-9]\d*$/,
  steps: new RegExp(`^(?!.*upgrade.*upgrade)${step}(,${step})*$`),
  parts: new RegExp(`^${part}(,${part})*$`),
  driver: /^(in-place|processes)$/,
  kind: /^(handler|app|command)$/,
  kinds: /^(plain|read|write)(,(plain|read|write))*$/,
  floor: /^[01]$/,
  against: /^(monolith|workerd|processes)$/,
  root: /^[01]$/,
  handler: /^(trivial|hono|effect)$/,
  group: /./,
  file: /./,
  plot: /./,
  ...name === "spread" && { beside: /./, rounds: /^[1-9]\d*$/ }
}

const parse = <A extends Record<string, string | number>>(defaults: A): A =>
  pairs.reduce((options, pair) => {
    const [key = "", value = ""] = pair.split(/=(.*)/)
    if (!Object.hasOwn(defaults, key)) usage(`unknown option ${key}; use ${Object.keys(defaults).join(", ")}`)
    if (!(formats[key] ?? /^\d+$/).test(value)) usage(`invalid value in ${pair}; the default is "${defaults[key]}"`)
    return { ...options, [key]: typeof defaults[key] === "number" ? Number(value) : value }
  }, defaults)

const scenarios = new Map([
  ["trace", () => Trace.run(parse(Trace.defaults))],
  ["policy", async () => Policy.run(parse(Policy.defaults))],
  ["starts", () => Starts.run(parse(Starts.defaults))],
  ["spread", () => Spread.run(parse(Spread.defaults))],
  ["stateful", () => Stateful.run(parse(Stateful.defaults))],
  ["everyday", () => Everyday.run(parse(Everyday.defaults))],
  ["light", () => Light.run(parse(Light.defaults))],
  ["curve", () => Curve.run(parse(Curve.defaults))],
  ["density", () => Density.run(parse(Density.defaults))],
  ["growth", () => Growth.run(parse(Growth.defaults))],
  ["changes", () => Changes.run(parse(Changes.defaults))],
  ["realistic", () => Realistic.run(parse(Realistic.defaults))],
  ["project", () => Project.run(parse(Project.defaults))],
  ["hogs", () => Hogs.run(parse(Hogs.defaults))],
  ["waits", () => Waits.run(parse(Waits.defaults))]
])
const run = scenarios.get(name ?? "") ?? usage(`unknown scenario; use ${[...scenarios.keys()].join(", ")}`)
if (process.env["SCRATCH"] === undefined) usage("the scenarios need their own namespaces")
execFileSync("ip", ["link", "set", "lo", "up"])
process.exit(await run() ? 0 : 1)
