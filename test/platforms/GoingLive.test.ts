/** Follows the guide in `docs/operations/going-live.md` on three machines, with Pebble as the CA. Needs root. */
import { describe, expect, it } from "@effect/vitest"
import * as Fs from "node:fs"
import { tmpdir } from "node:os"
import * as Path from "node:path"
import process from "node:process"
import * as Spawned from "../cli/fixtures/Spawned.ts"
import * as Built from "./Built.ts"

describe("the going-live guide", () => {
  it("leads to an HTTPS site that a browser can load", async () => {
    using folder = Fs.mkdtempDisposableSync(Path.join(tmpdir(), "shoal-going-live-"))
    await Built.build()
    const main = [process.execPath, Path.join(import.meta.dirname, "GoingLiveMain.ts"), folder.path]
    const { code, stderr, stdout } = await Spawned.startCommand("unshare", ["--mount", "--net", ...main]).ended
    expect(code, stderr).toBe(0)
    const { members, setup, ...observed } = JSON.parse(stdout)
    expect(setup).toHaveLength(3)
    expect(members.match(/\balive\b/g)).toHaveLength(3)
    expect(observed).toEqual({
      certificates: 1,
      statuses: ["200"],
      settings: expect.objectContaining({ rpc: "10.0.0.0/8:7947", "public-tls": ":443", tag: ["zone=a"] }),
      modes: "600\n600\n",
      unitsLeft: "",
      page: { url: "https://shop.example.com/?name=browser", text: "Hello, browser!", protocol: "h2" }
    })
  })
})
