import { afterAll, assert, describe, it } from "@effect/vitest"
import * as Fs from "node:fs"
import * as Path from "node:path"
import { build } from "rolldown"
import * as ExecutorPool from "../../../src/runtime/executor/pool/ExecutorPool.ts"
import * as Calls from "./Calls.ts"

const log = Calls.lines()
const pool = ExecutorPool.make({ onLog: log.onLog })
const folder = Calls.folder()
afterAll(async () => {
  await pool.close()
  folder.remove()
})

const entry = `import { fail } from "./lib/fail.ts"

interface Nothing {
  readonly at: "run time"
}

export default (request: Request): Response => {
  const { pathname } = new URL(request.url)
  if (pathname === "/log") console.log(new Error("printed"))
  if (pathname === "/stack") return new Response(new Error("read").stack)
  if (pathname === "/late") setImmediate(() => fail("late"))
  return pathname === "/throw" ? fail("thrown") : new Response("fine")
}
`
const library = `type Text = string

export const fail = (text: Text): never => {
  throw new RangeError(text, { cause: new Error("the cause") })
}
`

/** Bundles the function above with the given kind of source map. */
const bundled = async (sourcemap: boolean | "inline", change = (code: string): string => code) => {
  const source = Fs.mkdtempSync(Path.join(folder.path, "source-"))
  Fs.mkdirSync(Path.join(source, "lib"))
  Fs.writeFileSync(Path.join(source, "index.ts"), change(entry))
  Fs.writeFileSync(Path.join(source, "lib/fail.ts"), library)
  const file = Path.join(source, "bundle.js")
  await build({
    input: Path.join(source, "index.ts"),
    platform: "node",
    output: { file, format: "esm", sourcemap, minify: sourcemap !== false }
  })
  return { ...Calls.spec("mapped"), version: source, bundlePath: file }
}

describe("StackTraces", () => {
  for (const [kind, sourcemap] of [["inline", "inline"], ["beside the bundle", true]] as const) {
    it(`name the source of a function whose map is ${kind}`, async () => {
      const instance = await pool.start(await bundled(sourcemap))
      const { error } = await Calls.call(instance, "/throw")
      assert.match(
        error?.message ?? "",
        /^RangeError: thrown\n +at .*\(lib\/fail\.ts:4:\d+\)\n +at .*\(index\.ts:12:\d+\)/
      )
      assert.match(error?.message ?? "", /\[cause\]: Error: the cause\n +at .*\(lib\/fail\.ts:4:\d+\)/)
      assert.notInclude(error?.message ?? "", "bundle.js")
      assert.match((await Calls.call(instance, "/stack")).body, /^Error: read\n +at .*\(index\.ts:10:\d+\)$/)
      await Calls.call(instance, "/log")
      assert.match((await log.find("printed")).text, /index\.ts:9:\d+/)
      await Calls.call(instance, "/late")
      assert.match((await instance.exited).message, /^RangeError: late\n +at .*lib\/fail\.ts:4:/)
    })
  }

  it("name the source in startup errors", async () => {
    const spec = await bundled(true, (code) => `${code}fail("no configuration")\n`)
    const refused = await pool.start(spec).then(() => "started", (error: unknown) => error)
    assert.deepInclude(refused, { reason: "import-failed" })
    assert.match(String(refused), /RangeError: no configuration\n +at .*lib\/fail\.ts:4:\d+\)\n +at .*index\.ts:14:/)
  })

  it("name the bundle if the map is missing or unreadable", async () => {
    const plain = await pool.start(await bundled(false))
    assert.match((await Calls.call(plain, "/throw")).error?.message ?? "", /RangeError: thrown\n +at .*bundle\.js:\d+/)
    for (const [index, map] of ["{", "[]", `{"mappings":"!","sources":[]}`, undefined].entries()) {
      const spec = await bundled(true)
      const file = `${spec.bundlePath}.map`
      if (map === undefined) Fs.rmSync(file)
      else Fs.writeFileSync(file, map)
      const instance = await pool.start({ ...spec, version: `broken-${index}` })
      const { error } = await Calls.call(instance, "/throw")
      assert.match(error?.message ?? "", /RangeError: thrown\n +at .*bundle\.js:\d+/, String(map))
      await instance.stop("tested")
    }
  })

  it("respect a function's own prepareStackTrace", async () => {
    const instance = await pool.start(folder.write(`
      const sites = () => {
        const usual = Error.prepareStackTrace
        Error.prepareStackTrace = (_, sites) => sites
        const { stack } = new Error()
        Error.prepareStackTrace = usual
        return stack
      }
      export default () => new Response(typeof sites()[0].getLineNumber())
    `))
    assert.strictEqual((await Calls.call(instance, "/")).body, "number")
  })
})
