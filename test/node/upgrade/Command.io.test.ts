/** Tests the command driver with the script from the manual, changing only its directory. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Redacted from "effect/Redacted"
import * as Fs from "node:fs"
import { tmpdir } from "node:os"
import * as Path from "node:path"
import process from "node:process"
import { afterAll } from "vitest"
import type { NodeConfig } from "../../../src/platform/config/NodeConfig.ts"
import * as Command from "../../../src/platform/upgrade/drivers/Command.ts"
import { Infrastructure, type Launch } from "../../../src/platform/upgrade/Infrastructure.ts"
import { complaint, suite } from "../../platform/upgrade/InfrastructureSuite.ts"

const folder = Fs.mkdtempSync(Path.join(tmpdir(), "shoal-command-"))
afterAll(() => Fs.rmSync(folder, { recursive: true, force: true }))

const file = (name: string, text: string): string => {
  const path = Path.join(folder, name)
  Fs.writeFileSync(path, text, { mode: 0o755 })
  return path
}

const page = Fs.readFileSync(Path.resolve(import.meta.dirname, "../../../docs/reference/upgrades.md"), "utf8")
const [, text = ""] = /^```sh\n(#!.*?nodes\.sh.*?)^```/ms.exec(page) ?? []
const script = file(
  "nodes.sh",
  text.replace("all=/srv/shoal/nodes", `PATH=${Path.dirname(process.execPath)}:$PATH\nall=${folder}/nodes`)
)

const record = `import * as Fs from "node:fs"
const { SHOAL_JOIN: join, SHOAL_LAUNCH: launch, SHOAL_NAME: name } = process.env
const { SHOAL_ADMIN_AUTH: auth, SHOAL_KEY: key, SHOAL_LABEL: label } = process.env
Fs.appendFileSync(${
  JSON.stringify(Path.join(folder, "starts"))
}, JSON.stringify({ ...JSON.parse(launch), name, join, auth, key, label }) + "\\n")
`
const runs = file("runs.mjs", `${record}setInterval(() => {}, 1000)\n`)
const broken = file("broken.mjs", `${record}process.stderr.write("shoal: ${complaint}\\n")\nprocess.exitCode = 1\n`)

const starts = (id: string) =>
  Fs.readFileSync(Path.join(folder, "starts"), { encoding: "utf8", flag: "a+" }).split("\n")
    .flatMap((line) => line === "" ? [] : [JSON.parse(line)])
    .filter((start) => start.id === id)

const loopback = { host: "127.0.0.1", port: 0 }
const config: NodeConfig = {
  name: "a",
  bind: loopback,
  http: loopback,
  rpc: loopback,
  data: loopback,
  join: ["127.0.0.1:1"],
  dataDir: Path.join(folder, "a"),
  profile: "local",
  tags: {},
  release: "1.0.0",
  label: "prod",
  adminAuth: "required",
  keys: [Redacted.make(new Uint8Array(32).fill(1))]
}

const installed = { version: "1.0.0", entry: "/opt/shoal.js" }
const rotated = Redacted.make(new Uint8Array(32).fill(2))
const ring = { primary: () => ({ secret: rotated }) }
const layerOf = (command: string) =>
  Command.layer({ command, config, installed, ring, gossip: { host: "127.0.0.1", port: 2 } })

const launching = (entry: string) => (id: string, replaces: string): Launch => ({
  id,
  replaces,
  name: `${replaces}.b`,
  installed: { entry, release: { version: "9.9.9", digest: `sha256:${"0".repeat(64)}`, location: "here" } }
})

describe("nodes that a command starts", () => {
  suite({
    layer: layerOf(script),
    launch: launching(runs),
    broken: launching(broken),
    impossible: launching(""),
    starts: (id) => starts(id).length
  })

  it("get their launch, the seeds, the current key, the label and the admin auth mode", () => {
    const [start] = starts("00000000000000a1")
    assert.deepStrictEqual(start, {
      id: "00000000000000a1",
      replaces: "a",
      installed,
      name: "a.b",
      join: "127.0.0.1:2,127.0.0.1:1",
      auth: "required",
      key: Buffer.from(Redacted.value(rotated)).toString("base64"),
      label: "prod"
    })
  })

  const failures: ReadonlyArray<readonly [string, string, RegExp]> = [
    ["refuses", "echo no room >&2; exit 3 #", /^refused: .* exited with 3: no room$/],
    ["is not there", "/none/nodes.sh", /^refused: .* exited with 127: .*not found$/],
    ["writes something else", "echo all is well #", /^malformed: .* printed "all is well" instead of/],
    ["writes without end", "head -c 2000000 /dev/zero #", /^refused: .* printed more than 1 MB$/]
  ]
  for (const [what, command, expected] of failures) {
    it.live(`fail with a reason when the command ${what}`, () =>
      Effect.gen(function*() {
        const { launch, list } = yield* Infrastructure
        for (const effect of [list, launch(launching(runs)("0".repeat(16), "a"))]) {
          const { message, reason } = yield* Effect.flip(effect)
          assert.match(`${reason}: ${message}`, expected)
        }
        assert.deepStrictEqual(starts("0".repeat(16)), [])
      }).pipe(Effect.provide(layerOf(command))))
  }
})
