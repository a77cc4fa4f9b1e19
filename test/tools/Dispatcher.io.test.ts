import { assert, describe, it } from "@effect/vitest"
import { spawnSync } from "node:child_process"
import * as Fs from "node:fs"
import * as Path from "node:path"
import process from "node:process"
import { benchmarks } from "../bench/main.ts"
import { simulations } from "../simulation/main.ts"
import * as Programs from "./Programs.ts"

const tests = Path.resolve(import.meta.dirname, "..")

const sim = (...args: ReadonlyArray<string>) =>
  spawnSync(process.execPath, [Path.join(tests, "simulation/main.ts"), ...args], { encoding: "utf8" })

describe("npm run sim and npm run bench", () => {
  it("list the names, and fail only on a wrong one", () => {
    const bare = sim()
    const wrong = sim("constructor")
    assert.deepStrictEqual([bare.status, wrong.status], [0, 2])
    for (const text of [bare.stdout, wrong.stderr]) assert.match(text, /^ {2}lifecycle +\w/m)
  })

  it("pass on the options and the exit code", () => {
    const { status, stderr } = sim("lifecycle", "--seeds=none")
    assert.strictEqual(status, 2)
    assert.include(stderr, `"none"`)
  })

  it("name only files that exist", () => {
    const files = [simulations, benchmarks].flatMap((entries) => Object.values(entries)).map(({ file }) => file)
    assert.deepStrictEqual(files.filter((file) => !Fs.existsSync(Path.join(tests, file))), [])
  })

  it("reach every benchmark that reports rows", () => {
    const modules = Fs.globSync(Path.join(tests, "bench/*.ts"))
      .filter((file) => /^export const run\b/m.test(Fs.readFileSync(file, "utf8")))
    assert.sameMembers([...benchmarks["basics"]?.args ?? []], modules.map((file) => Path.basename(file, ".ts")))
  })

  it("say how to install a missing program", () => {
    assert.include(Programs.describeMissing(["h2load"], tests), "apt-get install nghttp2-client")
    assert.isUndefined(Programs.describeMissing(["openssl"]))
  })
})
