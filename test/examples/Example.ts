/** Runs a numbered example and reads the expected output from its header. */
import { spawn } from "node:child_process"
import { cpSync, mkdtempSync, readdirSync, readFileSync, symlinkSync } from "node:fs"
import { tmpdir } from "node:os"
import * as Path from "node:path"
import process from "node:process"
import { text } from "node:stream/consumers"
import { assert } from "vitest"
import * as Installed from "../tools/Installed.ts"

const folder = Path.resolve(import.meta.dirname, "../../examples")

export const files = readdirSync(folder).filter((name) => /^\d.*\.ts$/.test(name))

interface Ended {
  readonly code: number | null
  readonly stdout: string
  readonly stderr: string
}

/** Returns a copy of the examples that imports the installed package, if this run requires that. */
export const directory = (): string => {
  if (!Installed.isRequired()) return folder
  const project = mkdtempSync(Path.join(tmpdir(), "shoal-examples-"))
  // The upgrade example starts the launcher at its path in the checkout.
  symlinkSync(Path.join(Installed.addTo(project), "src"), Path.join(project, "src"))
  cpSync(folder, Path.join(project, "examples"), { recursive: true })
  return Path.join(project, "examples")
}

const run = async (file: string, env: Readonly<Record<string, string>>): Promise<Ended> => {
  const child = spawn(process.execPath, [Path.join(directory(), file)], {
    stdio: ["ignore", "pipe", "pipe"],
    env: { ...process.env, ...env }
  })
  const code = new Promise<number | null>((resolve) => child.once("close", resolve))
  const [stdout, stderr] = await Promise.all([text(child.stdout), text(child.stderr)])
  return { code: await code, stdout, stderr }
}

const runs = new Map<string, Promise<Ended>>()

/** Runs an example once and shares the result between tests. */
export const runOf = (file: string, env = {}): Promise<Ended> => {
  const running = runs.get(file) ?? run(file, env)
  runs.set(file, running)
  return running
}

/** The lines below "Expected output" in the header. */
export const expected = (file: string): ReadonlyArray<string> => {
  const source = readFileSync(Path.join(folder, file), "utf8")
  const [, block = ""] = source.slice(0, source.indexOf("*/")).split(/^ \* Expected output.*$/m)
  return lines(block.replaceAll(/^ \*/gm, ""))
}

export const lines = (output: string): ReadonlyArray<string> =>
  output.split("\n").map((line) => line.trim()).filter((line) => line !== "")

/** "..." matches any text within a line. */
const pattern = (line: string): RegExp =>
  new RegExp(`^${line.split("...").map((part) => part.replace(/[.*+?^${}()|[\]\\]/g, "\\$&")).join(".*")}$`)

export const printsWhatItSays = async (file: string, env = {}): Promise<void> => {
  const patterns = expected(file).map(pattern)
  assert.isAbove(patterns.length, 0, "a header with the expected output")
  const { code, stderr, stdout } = await runOf(file, env)
  assert.strictEqual(code, 0, stderr)
  const printed = stdout.trimEnd().split("\n")
  assert.strictEqual(printed.length, patterns.length, stdout)
  patterns.forEach((pattern, i) => assert.match((printed[i] ?? "").trim(), pattern))
}
