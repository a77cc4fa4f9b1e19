import { assert, describe, it } from "@effect/vitest"
import * as Fs from "node:fs"
import * as Path from "node:path"
import { NodeHttp } from "../../src/os/NodeHttp.ts"

const src = Path.resolve(import.meta.dirname, "../../src")

describe("NodeHttp", () => {
  it("is what sources use, except for the apps of functions", () => {
    assert.isFunction(NodeHttp.createServer)
    const files = Fs.readdirSync(src, { recursive: true, encoding: "utf8" }).filter((file) => file.endsWith(".ts"))
    const found = files.filter((file) =>
      /^import (?!type\b).*"node:http"|\bimport\("node:http"\)/m.test(Fs.readFileSync(Path.join(src, file), "utf8"))
    )
    assert.deepStrictEqual(found, ["executor/adapters/Listener.ts"])
  })
})
