import { assert, describe, it } from "@effect/vitest"
import { spawnSync } from "node:child_process"
import * as Path from "node:path"
import process from "node:process"
import { pathToFileURL } from "node:url"

const idleHeap = pathToFileURL(Path.resolve(import.meta.dirname, "../../src/os/IdleHeap.ts")).href

/** Makes a heap of some 100 MB, drops it and rests until V8 has given most of that back; what it waits for comes in the usual 30 s
 * after the start, unless V8 is told to look sooner. */
const program = `
  const { shrink } = await import(${JSON.stringify(idleHeap)})
  shrink(0)
  let kept = Array.from({ length: 1e6 }, (_, i) => ({ i, text: [i] }))
  const full = process.memoryUsage().heapTotal
  kept = undefined
  setInterval(() => process.memoryUsage().heapTotal < full / 4 && process.exit(0), 20)`

describe("IdleHeap", () => {
  it("has V8 give back what a thread needed once, when it rests", () => {
    const flags = ["--gc-memory-reducer-start-delay-ms=50", "--memory-reducer-delay-ms=50"]
    const { status, stderr } = spawnSync(process.execPath, [...flags, "--input-type=module", "-e", program], {
      encoding: "utf8",
      timeout: 60_000
    })
    assert.strictEqual(status, 0, stderr)
  })
})
