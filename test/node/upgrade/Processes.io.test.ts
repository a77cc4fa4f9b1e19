import { assert, describe, it } from "@effect/vitest"
import * as Redacted from "effect/Redacted"
import * as Fs from "node:fs"
import { tmpdir } from "node:os"
import * as Path from "node:path"
import { afterAll } from "vitest"
import type { NodeConfig } from "../../../src/platform/config/NodeConfig.ts"
import * as Processes from "../../../src/platform/upgrade/drivers/Processes.ts"
import type { Launch } from "../../../src/platform/upgrade/Infrastructure.ts"
import { complaint, suite } from "../../platform/upgrade/InfrastructureSuite.ts"

const folder = Fs.mkdtempSync(Path.join(tmpdir(), "shoal-processes-"))
afterAll(() => Fs.rmSync(folder, { recursive: true, force: true }))

const program = (name: string, text: string): string => {
  const file = Path.join(folder, name)
  Fs.writeFileSync(file, text)
  return file
}

/** Records its arguments and runs until it is stopped. */
const runs = program(
  "runs.mjs",
  `import * as Fs from "node:fs"
const file = process.env.SHOAL_LAUNCH
Fs.appendFileSync(${JSON.stringify(Path.join(folder, "starts"))}, JSON.stringify({
  ...JSON.parse(Fs.readFileSync(file, "utf8")),
  given: process.argv.slice(2),
  key: process.env.SHOAL_KEY
}) + "\\n")
setInterval(() => {}, 1000)
`
)

const broken = program(
  "broken.mjs",
  `import * as Fs from "node:fs"
if (process.argv[2] !== "--version") {
  const { id } = JSON.parse(Fs.readFileSync(process.env.SHOAL_LAUNCH, "utf8"))
  Fs.appendFileSync(${JSON.stringify(Path.join(folder, "starts"))}, JSON.stringify({ id }) + "\\n")
}
process.stderr.write("shoal: ${complaint}\\n")
process.exitCode = 1
`
)

interface Start {
  readonly id: string
  readonly given: ReadonlyArray<string>
  readonly key?: string
  readonly home: unknown
}

const starts = (id: string): ReadonlyArray<Start> =>
  Fs.readFileSync(Path.join(folder, "starts"), { encoding: "utf8", flag: "a+" }).split("\n").filter((line) =>
    line !== ""
  )
    .map((line): Start => JSON.parse(line))
    .filter((start) => start.id === id)

const loopback = { host: "127.0.0.1", port: 0 }
const key = Redacted.make(new Uint8Array(32).fill(7))

const config: NodeConfig = {
  name: "a",
  bind: loopback,
  http: loopback,
  rpc: loopback,
  data: loopback,
  join: [],
  dataDir: Path.join(folder, "a"),
  profile: "local",
  tags: {},
  release: "1.0.0",
  label: "shoal",
  keys: [key]
}

const launching = (entry: string) => (id: string, replaces: string): Launch => ({
  id,
  replaces,
  name: Processes.successor(replaces),
  installed: {
    entry,
    release: { version: "9.9.9", digest: `sha256:${"0".repeat(64)}`, location: "here" }
  }
})

const args = ["up", "--name", "a", "--http=127.0.0.1:8080", "--json", "--data-dir", "a", "--join", "127.0.0.1:1"]
const home = {
  name: "a",
  dataDir: config.dataDir,
  args,
  installed: { version: "1.0.0", entry: "shoal.js" },
  pageToken: "the-token-of-its-page"
}
const layer = Processes.layer({
  config,
  home,
  gossip: { host: "127.0.0.1", port: 2 },
  sockets: () => ({ http: undefined }),
  patienceMs: 60_000
})

describe("processes on this machine", () => {
  suite({
    layer,
    launch: launching(runs),
    broken: launching(broken),
    impossible: launching(Path.join(folder, "missing.js")),
    starts: (id) => starts(id).length
  })

  it("pass on the node's arguments with a new name, directory and addresses, but without the key", () => {
    const [start] = starts("00000000000000a1")
    assert.deepStrictEqual(start?.given, [
      "up",
      "--json",
      "--join",
      "127.0.0.1:1",
      "--name=a.b",
      `--data-dir=${config.dataDir}/next`,
      "--http=127.0.0.1:0",
      "--bind=127.0.0.1:0",
      "--rpc=127.0.0.1:0",
      "--data=127.0.0.1:0",
      "--join=127.0.0.1:2"
    ])
    assert.strictEqual(start?.key, Buffer.from(Redacted.value(key)).toString("base64"))
    assert.deepStrictEqual(start?.home, home)
  })
})
