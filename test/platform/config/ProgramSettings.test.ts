import { assert, describe, it } from "@effect/vitest"
import * as Result from "effect/Result"
import { homedir } from "node:os"
import * as Path from "node:path"
import type { Settings } from "../../../src/platform/config/NodeConfig.ts"
import * as ProgramSettings from "../../../src/platform/config/ProgramSettings.ts"

const resolve = (settings: Partial<Settings>) => ProgramSettings.resolve({ name: "n1", ...settings })
const at = (port: number, host = "127.0.0.1") => ({ host, port })

describe("ProgramSettings", () => {
  it("requires only a name and uses the CLI's defaults", () => {
    assert.deepStrictEqual(Result.getOrThrow(resolve({})), {
      name: "n1",
      bind: at(7946),
      http: at(8080),
      rpc: at(0),
      data: at(0),
      join: [],
      keys: [],
      dataDir: Path.join(homedir(), ".shoal", "n1"),
      profile: "lan",
      tags: {},
      release: "0",
      label: "shoal"
    })
  })

  it("accepts string or object addresses, and defaults RPC and data to the gossip host", () => {
    const given = Result.getOrThrow(
      resolve({ bind: "10.0.0.1:7946", http: "[::1]:80", data: at(9), advertise: "1.2.3.4:5" })
    )
    const { advertise, bind, data, http, rpc } = given
    assert.deepStrictEqual(
      { advertise, bind, data, http, rpc },
      {
        advertise: at(5, "1.2.3.4"),
        bind: at(7946, "10.0.0.1"),
        data: at(9),
        http: at(80, "::1"),
        rpc: at(0, "10.0.0.1")
      }
    )
  })

  it.each([
    [{ http: "8080" }, /^setting "http": "8080" is not HOST:PORT, such as 127.0.0.1:7946$/],
    [{ keys: ["secret"] }, /^setting "keys": a cluster key is 16, 24 or 32 random bytes in base64/],
    [
      { name: "../n1" },
      /^setting "dataDir": specify a directory; the node name "..\/n1" is not a valid directory name$/
    ]
  ])("names the setting that is wrong: %j", (settings, message) => {
    assert.match(Result.getOrThrow(Result.flip(resolve(settings))).message, message)
  })
})
