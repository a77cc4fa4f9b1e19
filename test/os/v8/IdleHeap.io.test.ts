import { assert, describe, it } from "@effect/vitest"
import { spawnSync } from "node:child_process"
import * as Path from "node:path"
import process from "node:process"
import { pathToFileURL } from "node:url"

const idleHeap = pathToFileURL(Path.resolve(import.meta.dirname, "../../../src/os/v8/IdleHeap.ts")).href

/** Allocates about 100 MB, drops it, and idles until V8 releases most of it. By default, V8 first checks after 30
 * seconds. */
const program = `
  const { shrink } = await import(${JSON.stringify(idleHeap)})
  shrink(0)
  let kept = Array.from({ length: 1e6 }, (_, i) => ({ i, text: [i] }))
  const full = process.memoryUsage().heapTotal
  kept = undefined
  setInterval(() => process.memoryUsage().heapTotal < full / 4 && process.exit(0), 20)`

describe("IdleHeap", () => {
  it("makes V8 release an idle thread's startup memory", () => {
    const flags = ["--gc-memory-reducer-start-delay-ms=50", "--memory-reducer-delay-ms=50"]
    const { status, stderr } = spawnSync(process.execPath, [...flags, "--input-type=module", "-e", program], {
      encoding: "utf8",
      timeout: 60_000
    })
    assert.strictEqual(status, 0, stderr)
  })
})
