/** Compares membership with memberlist and foca: `npm run bench -- peers [--rounds N] [--flapping]`.
 *
 * Each round runs one program per library. Members carry a name, an address, 30 bytes of metadata and, where
 * supported, a boot ID. Rates are per CPU second, without sockets or timers. A library is skipped if its toolchain
 * (Go or Rust) is missing.
 *
 * `--flapping` instead counts the runs, of 200, in which a healthy member reports another as failed, because of one
 * member's flapping link or the outage of three members in nine. Each library follows the schedules in
 * `test/simulation/network/Conditions.ts` and `test/simulation/outage/Outage.ts`. */
import { execFileSync, spawnSync } from "node:child_process"
import * as Fs from "node:fs"
import * as Os from "node:os"
import * as Path from "node:path"
import process from "node:process"
import { parseArgs } from "node:util"
import { machine, median } from "../Row.ts"

interface Contestant {
  readonly name: string
  readonly core: ReadonlyArray<string>
  readonly flapping: ReadonlyArray<string>
  readonly sockets: ReadonlyArray<string> | undefined
}

const { values } = parseArgs({ options: { rounds: { type: "string", default: "3" }, flapping: { type: "boolean" } } })
const rounds = Number(values.rounds)
const here = import.meta.dirname
const patienceMs = 400_000
const note = (line: string): void => void process.stderr.write(`${line}\n`)

/** Returns whether the build succeeded, and prints the reason if it did not. */
const build = (name: string, tool: string, options: { readonly args: ReadonlyArray<string>; readonly cwd: string }) => {
  const { error, status, stderr } = spawnSync(tool, options.args, { cwd: options.cwd, encoding: "utf8" })
  if (error === undefined && status === 0) return true
  const cause = error === undefined ? stderr.trim().split("\n").at(-1) ?? "" : `${tool} is not installed`
  note(`skipping ${name}: ${cause}`)
  return false
}

const contestants = (folder: string): ReadonlyArray<Contestant> => {
  const own = (file: string) => [process.execPath, "--expose-gc", Path.join(here, file)]
  const found: Array<Contestant> = [{
    name: "Shoal",
    core: own("core.js"),
    flapping: own("FlappingMain.ts"),
    sockets: own("sockets.js")
  }]
  const memberlist = Path.join(folder, "memberlist")
  const cwd = Path.join(here, "memberlist")
  if (build("memberlist", "go", { args: ["build", "-mod=readonly", "-o", memberlist, "."], cwd })) {
    found.push({
      name: "memberlist",
      core: [memberlist, "core"],
      flapping: [memberlist, "flapping"],
      sockets: [memberlist, "sockets"]
    })
  }
  // Cargo writes files next to its manifest.
  const foca = Path.join(folder, "foca")
  Fs.cpSync(Path.join(here, "foca"), foca, { recursive: true })
  if (build("foca", "cargo", { args: ["build", "--quiet", "--release", "--target-dir", folder], cwd: foca })) {
    const program = Path.join(folder, "release/peers")
    found.push({ name: "foca", core: [program, "core"], flapping: [program, "flapping"], sockets: undefined })
  }
  return found
}

/** One value per round, keyed by row and then by library. */
const measured = new Map<string, Map<string, Array<number>>>()

const measure = (name: string, [command = "", ...args]: ReadonlyArray<string>, env = process.env): void => {
  const figures: Readonly<Record<string, number>> = JSON.parse(
    execFileSync(command, args, { encoding: "utf8", timeout: patienceMs, env })
  )
  for (const [row, value] of Object.entries(figures)) {
    const values = measured.get(row) ?? new Map<string, Array<number>>()
    measured.set(row, values.set(name, [...values.get(name) ?? [], value]))
  }
}

const short = (value: number): string => Number(value.toPrecision(3)).toLocaleString("en")

const cell = (values: ReadonlyArray<number> | undefined): string =>
  values === undefined
    ? ""
    : `${short(median(values))} (${short(Math.min(...values))} to ${short(Math.max(...values))})`

const print = (names: ReadonlyArray<string>): void => {
  process.stdout.write(`Medians of ${rounds} rounds and their range. ${machine}\n\n`)
  process.stdout.write(
    `| | ${names.join(" | ")} | Shoal, of memberlist |\n|---|${names.map(() => "---|").join("")}---|\n`
  )
  for (const [row, values] of measured) {
    // These heaps are too small to measure reliably.
    if (/^memory 10{2,3}$/.test(row)) continue
    const [own, other] = [values.get("Shoal"), values.get("memberlist")]
    const ratio = own === undefined || other === undefined ? "" : short(median(own) / median(other))
    process.stdout.write(`| ${row} | ${names.map((name) => cell(values.get(name))).join(" | ")} | ${ratio} |\n`)
  }
}

const folder = Fs.mkdtempSync(Path.join(Os.tmpdir(), "shoal-peers-"))
try {
  const all = contestants(folder)
  for (let round = 1; round <= rounds; round++) {
    note(`round ${round} of ${rounds}`)
    if (values.flapping) {
      for (const { flapping, name } of all) measure(name, flapping)
      continue
    }
    // Go's garbage collector uses more CPU time with multiple threads.
    for (const { core, name } of all) measure(name, core, { ...process.env, GOMAXPROCS: "1" })
    for (const { name, sockets } of all) if (sockets !== undefined) measure(name, sockets)
  }
  print(all.map(({ name }) => name))
} finally {
  Fs.rmSync(folder, { recursive: true, force: true })
}
