/** A checkout starts its executors from TypeScript. In CI, the other tests start them from the installed package. */
import { afterAll, beforeAll, describe, expect, it } from "@effect/vitest"
import * as EntryPoint from "../../../src/os/EntryPoint.ts"
import * as Apps from "./Apps.ts"
import * as Calls from "./Calls.ts"
import { evaluate, evaluator, makeFixture, modes } from "./group/Members.ts"

const open = makeFixture()
const folder = Calls.folder()
afterAll(folder.remove)

beforeAll(() => {
  const previous = EntryPoint.redirect((main) => main)
  return () => void EntryPoint.redirect(previous)
})

describe.each(modes)("An executor that starts from source, %s isolation", (mode) => {
  it.each([["a handler", {}], ["a group", { group: "g" }]])("runs %s", async (_, options) => {
    const { start } = await open(mode)
    expect(await evaluate(await start(evaluator, { options }), "calls")).toBe(1)
  })
})

it("runs an app's start script from source", async () => {
  const { pool } = await open("without")
  const spec = Apps.write(
    folder.path,
    { script: "npm start", readsPort: true },
    {
      "package.json": JSON.stringify({ scripts: { start: "node server.js" } }),
      "server.js":
        `require("http").createServer((_, out) => out.end(process.env.NODE_OPTIONS)).listen(process.env.PORT)`
    }
  )
  const app = await pool.start(spec)
  expect((await Calls.call(app, "/")).body).toContain("PreloadMain.ts")
})
