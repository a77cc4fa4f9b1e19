/** Checks that stack traces from the installed package name its functions. */
import * as Assert from "node:assert/strict"
import * as Fs from "node:fs"
import * as Path from "node:path"
import { waitUntil } from "../../tools/Waiting.ts"
import { Project } from "./Project.ts"

/** Records a trace whenever the command listens for an event. */
const probe = `import { EventEmitter } from "node:events"
import { appendFileSync } from "node:fs"
Error.stackTraceLimit = 50
const { on } = EventEmitter.prototype
EventEmitter.prototype.on = function (...args) {
  appendFileSync("traces.txt", new Error().stack + "\\n")
  return on.apply(this, args)
}`

/** The executor hides its own frames from a handler, unless the handler turns that off. */
const handler = `export default () => {
  Error.prepareStackTrace = undefined
  return new Response(new Error().stack)
}`

export const check = async (installed: string, folder: string): Promise<void> => {
  Fs.mkdirSync(folder)
  Fs.writeFileSync(Path.join(folder, "probe.mjs"), probe)
  Fs.writeFileSync(Path.join(folder, "trace.mjs"), handler)
  const args = ["dev", "--nodes", "1", "--port", "0", "--json", "trace.mjs"]
  const dev = new Project(folder).start("node", ["--import", "./probe.mjs", `${installed}/dist/cli/main.js`, ...args])
  try {
    const url = await waitUntil("the handler", () => /"event":"ready".*?(http:[^"]+)/.exec(dev.output)?.[1])
    const traces = `${await (await fetch(url)).text()}\n${Fs.readFileSync(Path.join(folder, "traces.txt"), "utf8")}`
    for (const bundle of ["chunks", "vendor", "executor"]) {
      // Frames of methods are skipped, because a minifier never renames those.
      const frames = traces.split("\n").filter((line) => line.includes(`${installed}/dist/${bundle}/`))
      const names = new Set(frames.flatMap((line) => /at (?:async )?([\w$]+) \(/.exec(line)?.[1] ?? []))
      Assert.notEqual(names.size, 0, `no function of ${bundle} is named in:\n${frames.join("\n")}`)
      // Effect has a function that is really called `go`.
      const minified = [...names].filter((name) => name.length <= 2 && name !== "go")
      Assert.deepEqual(minified, [], `minified names in ${bundle}: ${minified.join()}`)
    }
  } finally {
    await dev.stop()
  }
}
