/** Measures the key-value store: `npm run bench -- kv [PART [name=value...]]`. Without a part, it runs them all.
 *
 * Each part's `defaults` lists its options. `KEEP=DIRECTORY` saves the nodes' logs. A failed call or a wrong result
 * exits with code 1. */
import { execFileSync } from "node:child_process"
import process from "node:process"
import * as PreviousRelease from "../../tools/PreviousRelease.ts"
import { machine } from "../Row.ts"
import * as Changes from "./Changes.ts"
import * as Commits from "./Commits.ts"
import * as Cost from "./Cost.ts"
import * as Crashes from "./Crashes.ts"
import * as Faults from "./Faults.ts"
import * as Jobs from "./Jobs.ts"
import * as Notes from "./Notes.ts"
import * as Overload from "./Overload.ts"
import * as Recovery from "./Recovery.ts"
import * as Restart from "./Restart.ts"
import * as Size from "./Size.ts"
import * as Sleepers from "./Sleepers.ts"
import * as Sql from "./Sql.ts"
import * as Steps from "./Steps.ts"
import * as Store from "./Store.ts"
import * as Tickets from "./Tickets.ts"
import * as Transfer from "./Transfer.ts"
import * as Watches from "./Watches.ts"

const [name, ...pairs] = process.argv.slice(2)

const usage = (problem: string): never => {
  console.error(`${problem}\nusage: npm run bench -- kv [PART [name=value...]]`)
  return process.exit(2)
}

const formats: Readonly<Record<string, RegExp>> = {
  baselines: /^[01]$/,
  from: new RegExp(`^(${PreviousRelease.version}|current)$`),
  copies: /^\d+$/,
  on: /^(all|primary|other)$/,
  keys: /^[1-9]\d{2,}$/,
  few: /^[1-9]\d{2,}$/
}

/** Other options take a positive integer, or some of the items in their default. */
const isValid = (key: string, value: string, preset: unknown): boolean =>
  formats[key]?.test(value) ??
    (typeof preset === "string"
      ? value.split(",").every((_) => preset.split(",").includes(_))
      : /^[1-9]\d*$/.test(value))

const parse = <A extends Record<string, string | number>>(defaults: A): A =>
  pairs.reduce((options, pair) => {
    const [key = "", value = ""] = pair.split(/=(.*)/)
    if (!Object.hasOwn(defaults, key)) usage(`unknown option ${key}; use ${Object.keys(defaults).join(", ")}`)
    if (!isValid(key, value, defaults[key])) usage(`invalid value in ${pair}; the default is "${defaults[key]}"`)
    return { ...options, [key]: typeof defaults[key] === "number" ? Number(value) : value }
  }, defaults)

const parts = new Map([
  ["cost", () => Cost.run(parse(Cost.defaults))],
  ["size", () => Size.run(parse(Size.defaults))],
  ["recovery", () => Recovery.run(parse(Recovery.defaults))],
  ["restart", () => Restart.run(parse(Restart.defaults))],
  ["overload", () => Overload.run(parse(Overload.defaults))],
  ["transfer", () => Transfer.run(parse(Transfer.defaults))],
  ["watches", () => Watches.run(parse(Watches.defaults))],
  ["sleepers", () => Sleepers.run(parse(Sleepers.defaults))],
  ["commits", () => Commits.run(parse(Commits.defaults))],
  ["sql", () => Sql.run(parse(Sql.defaults))],
  ["steps", () => Steps.run(parse(Steps.defaults))],
  ["crashes", () => Crashes.run(parse(Crashes.defaults))],
  ["jobs", () => Jobs.run(parse(Jobs.defaults))],
  ["notes", () => Notes.run(parse(Notes.defaults))],
  ["tickets", () => Tickets.run(parse(Tickets.defaults))],
  ["faults", () => Faults.run(parse(Faults.defaults))],
  ["changes", () => Changes.run(parse(Changes.defaults))]
])
if (name !== undefined && !parts.has(name)) usage(`unknown part; use ${[...parts.keys()].join(", ")}`)
if (process.env["SCRATCH"] === undefined) usage("the benchmark needs its own namespaces")
execFileSync("ip", ["link", "set", "lo", "up"])
for (const [part, run] of parts) {
  if (part !== (name ?? part)) continue
  console.log(`kv ${part}: ${machine}`)
  await run()
  await Store.discard()
}
process.exit()
