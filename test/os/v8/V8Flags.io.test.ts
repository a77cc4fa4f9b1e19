import { assert, describe, it } from "@effect/vitest"
import { spawn, spawnSync } from "node:child_process"
import * as Fs from "node:fs"
import * as Os from "node:os"
import * as Path from "node:path"
import process from "node:process"
import { setTimeout as sleep } from "node:timers/promises"
import { pathToFileURL } from "node:url"

const compiled = pathToFileURL(Path.resolve(import.meta.dirname, "../../../src/os/v8/V8Flags.ts")).href

/** A module whose function is never called. */
const uncalled = `export const later = () => { ${"console.log(Math.random() + 'x'); ".repeat(500)} }`

const program = (how: string): string => `
  process.getBuiltinModule("node:module").enableCompileCache()
  const { keep, load } = await import(${JSON.stringify(compiled)})
  const { later } = await ${how}
  keep()
  process.exit(typeof later === "function" ? 0 : 1)`

/** Runs a program twice, and returns Node's compile cache diagnostics and the cache size. */
const startTwice = (folder: string, how: string) => {
  Fs.mkdirSync(folder)
  Fs.writeFileSync(Path.join(folder, "later.mjs"), uncalled)
  Fs.writeFileSync(Path.join(folder, "main.mjs"), program(how))
  const cache = Path.join(folder, "cache")
  const start = (): string => {
    const env = { ...process.env, NODE_COMPILE_CACHE: cache, NODE_DEBUG_NATIVE: "COMPILE_CACHE" }
    const { status, stderr, stdout } = spawnSync(process.execPath, [Path.join(folder, "main.mjs")], {
      env,
      encoding: "utf8"
    })
    assert.strictEqual(status, 0, stderr)
    return `${stdout}${stderr}`.split("\n").filter((line) => line.includes("later.mjs")).join("\n")
  }
  const said = [start(), start()]
  const files = Fs.readdirSync(cache, { recursive: true, encoding: "utf8" }).map((name) => Path.join(cache, name))
  return { said, bytes: files.reduce((sum, file) => sum + Fs.statSync(file).size, 0) }
}

describe("V8Flags", () => {
  it("caches every function on the first start and reuses the cache", () => {
    const folder = Fs.mkdtempSync(Path.join(Os.tmpdir(), "shoal-compiled-"))
    try {
      const whole = startTwice(Path.join(folder, "whole"), `load(() => import("./later.mjs"))`)
      const usual = startTwice(Path.join(folder, "usual"), `import("./later.mjs")`)
      assert.notInclude(whole.said[0], "was accepted")
      assert.include(whole.said[1], "was accepted")
      assert.isAbove(whole.bytes, usual.bytes + 5000)
    } finally {
      Fs.rmSync(folder, { recursive: true })
    }
  })

  it("discards the bytecode of unused functions soon after startup", () => {
    const folder = Fs.mkdtempSync(Path.join(Os.tmpdir(), "shoal-compiled-"))
    try {
      const functions = Array.from({ length: 200 }, (_, index) => uncalled.replace("later", `later${index}`))
      Fs.writeFileSync(Path.join(folder, "later.mjs"), functions.join("\n"))
      Fs.writeFileSync(
        Path.join(folder, "main.mjs"),
        `const { keep, load } = await import(${JSON.stringify(compiled)})
        const bytecode = () => process.getBuiltinModule("node:v8").getHeapCodeStatistics().bytecode_and_metadata_size
        globalThis.later = await load(() => import("./later.mjs"))
        const before = bytecode()
        keep()
        // Forced collections do not age bytecode, so allocate until three have happened.
        const { getHeapStatistics } = process.getBuiltinModule("node:v8")
        for (let collections = 0, used = 0; collections < 3;) {
          globalThis.garbage = new Array(10_000).fill(0)
          const now = getHeapStatistics().used_heap_size
          if (now < used) collections++
          used = now
        }
        console.log(bytecode() / before)`
      )
      const { stderr, stdout } = spawnSync(process.execPath, ["--gc-global", Path.join(folder, "main.mjs")], {
        encoding: "utf8"
      })
      assert.notInclude(stderr, "flag")
      assert.isBelow(Number.parseFloat(stdout), 0.5)
    } finally {
      Fs.rmSync(folder, { recursive: true })
    }
  })

  it("saves the cache even if the process is killed", async () => {
    const folder = Fs.mkdtempSync(Path.join(Os.tmpdir(), "shoal-compiled-"))
    const cache = Path.join(folder, "cache")
    Fs.writeFileSync(Path.join(folder, "later.mjs"), uncalled)
    Fs.writeFileSync(
      Path.join(folder, "main.mjs"),
      program(`load(() => import("./later.mjs"))`).replace("process.exit", "setInterval(() => {}, 1000); void ")
    )
    const child = spawn(process.execPath, [Path.join(folder, "main.mjs")], {
      env: { ...process.env, NODE_COMPILE_CACHE: cache }
    })
    const ended = new Promise((resolve) => child.once("exit", resolve))
    const written = () => Fs.existsSync(cache) && Fs.readdirSync(cache, { recursive: true }).length > 1
    try {
      while (!written()) {
        assert.isNull(child.exitCode)
        await sleep(20)
      }
    } finally {
      child.kill("SIGKILL")
      await ended
      Fs.rmSync(folder, { recursive: true })
    }
  })
})
