import { afterAll, assert, describe, it } from "@effect/vitest"
import * as Fs from "node:fs"
import * as Path from "node:path"
import type * as Executor from "../../../src/contract/protocol/Executor.ts"
import { CompileCache } from "../../../src/runtime/executor/pool/CompileCache.ts"
import * as ExecutorPool from "../../../src/runtime/executor/pool/ExecutorPool.ts"
import * as Sandboxes from "../../../src/runtime/executor/sandbox/Sandboxes.ts"
import { hangTimeoutMs } from "../../tools/Waiting.ts"
import * as Calls from "./Calls.ts"

const folder = Calls.folder()
afterAll(() => folder.remove())

/** Its compiled code is larger than a stream's window. */
const large = folder.write(`const all = [${Array.from({ length: 12_000 }, (_, index) => `() => ${index}`)}]
  export default () => new Response(String(all[7]()))`)

it("deletes the entries of versions that are gone", async () => {
  const cache = new CompileCache(Path.join(folder.path, "retained"))
  const erased = { ...large, version: "erased" }
  for (const key of [large, erased]) await cache.write(key, Buffer.from("tok_example"))
  await cache.retain([large])
  assert.deepEqual([(await cache.read(large))?.length, (await cache.read(erased))?.length], [11, 0])
})

describe.each(process.platform === "linux" ? ["off", "required"] : ["off"])("With isolation %s", async (isolation) => {
  const sandboxes = isolation === "off"
    ? undefined
    : await Sandboxes.open({ dataDir: folder.path, cgroup: false, grants: [], hidden: [] })
  const directory = Path.join(folder.path, isolation)
  const log = Calls.lines()
  /** Starts a function on a new node, and returns the cache's files. */
  const run = async (spec: Executor.StartSpec, cache = directory) => {
    const pool = ExecutorPool.make({ spares: 0, sandboxes, initTimeoutMs: hangTimeoutMs, onLog: log.onLog })
    pool.useCompileCache(cache)
    try {
      assert.strictEqual((await Calls.call(await pool.start(spec), "/")).body, "7")
      if (cache !== directory) await log.find("could not cache the compiled code")
    } finally {
      await pool.close()
    }
    return Fs.readdirSync(directory).map((name) => Path.join(directory, name))
  }

  it("an entry is reused, replaced if it is unusable, and not shared between functions", async () => {
    const [file = ""] = await run(large)
    const entry = Fs.readFileSync(file)
    assert.isAbove(entry.length, 256 * 1024)
    await run(large)
    assert.strictEqual(Fs.statSync(file).mtimeMs % 1000, 0, "only a read sets the time to a whole second")
    for (const damaged of [Buffer.from(entry).fill(7, 1000, 2000), Buffer.from("../../x")]) {
      Fs.writeFileSync(file, damaged)
      await run(large)
      assert.approximately(Fs.statSync(file).size, entry.length, 1000)
      assert.isFalse(Fs.readFileSync(file).equals(damaged))
    }
    assert.lengthOf(await run({ ...large, name: "other" }), 2)
  })

  it.runIf(isolation === "off")(
    "a function starts even if its entry cannot be saved",
    () => run(large, large.bundlePath)
  )
})

it("the cache skips small bundles, and drops the least recently used entries", async () => {
  const directory = Path.join(folder.path, "bounded")
  const cache = new CompileCache(directory, 250)
  const keyOf = (name: string) => ({ ...large, name })
  assert.isUndefined(await cache.read(Calls.spec("hello")))
  for (const name of ["a", "b"]) await cache.write(keyOf(name), new Uint8Array(100))
  for (const name of Fs.readdirSync(directory)) Fs.utimesSync(Path.join(directory, name), 1, 1)
  await cache.read(keyOf("a"))
  await cache.write(keyOf("c"), new Uint8Array(100))
  const sizes = await Promise.all(["a", "b", "c"].map(async (name) => (await cache.read(keyOf(name)))?.length))
  assert.deepStrictEqual(sizes, [100, 0, 100])
})
