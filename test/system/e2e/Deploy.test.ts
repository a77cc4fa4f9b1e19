/** The end-to-end test of `npm test`. A version goes live only after it has started, and apps are served over HTTPS. */
import { afterAll, assert, beforeAll, describe, it } from "@effect/vitest"
import { spawn } from "node:child_process"
import { mkdir, writeFile } from "node:fs/promises"
import * as Path from "node:path"
import { bundled } from "../../tools/Command.ts"
import * as Essentials from "./Essentials.ts"
import { type LocalCluster, waitUntil } from "./LocalCluster.ts"
import * as Site from "./Site.ts"

let site: Site.Site
let cluster: LocalCluster
beforeAll(async () => {
  site = await Site.start(3)
  cluster = site.cluster
})
afterAll(() => cluster.stop())

const write = async (name: string, text: string): Promise<string> => {
  const folder = Path.join(cluster.folder, "sources")
  await mkdir(folder, { recursive: true })
  await writeFile(Path.join(folder, name), text)
  return Path.join(folder, name)
}

const deploy = async (name: string, text: string) => site.attempt(["deploy", await write(name, text)])

describe("a deploy", () => {
  it("starts the version once, so that the first call is warm from any node", async () => {
    const run = await deploy("warm.ts", `export default () => new Response("one")`)
    assert.match(run.stdout, /^deployed warm \(\w+, \d+ bytes\), started on n2 in /, run.stderr)
    for (const name of ["n1", "n3", "n2"]) {
      const { body, headers } = await cluster.node(name).call("/function/warm")
      assert.deepStrictEqual([body, headers["x-shoal-start"], headers["x-shoal-node"]], ["one", "warm", "n2"])
    }
  })

  it("reports a startup error with its location and keeps the previous version", async () => {
    const { stdout } = await deploy("settings.ts", `export default () => new Response("good")`)
    const host = /started on (n[13]) /.exec(stdout)?.[1]
    await write("read.ts", `interface Shape {\n  a: 1\n}\nexport const read: Shape = JSON.parse("{")\n`)
    const next = `import { read } from "./read.ts"\nexport default () => new Response(String(read.a))`
    const failed = await deploy("settings.ts", next)
    assert.strictEqual(failed.code, 1)
    assert.match(failed.stderr, new RegExp(`settings failed to start on ${host}: SyntaxError: .*JSON`))
    assert.match(failed.stderr, /at read\.ts:4:\d+\n.*export const read: Shape = JSON\.parse/)
    assert.match(failed.stderr, /Version \w+ is still serving/)
    for (const node of cluster.alive) assert.strictEqual((await node.call("/function/settings")).body, "good")
    const { versions } = await cluster.node("n1").json<{ readonly versions: ReadonlyArray<unknown> }>(
      "/system/functions/settings"
    )
    assert.lengthOf(versions, 1)
  })

  const mistakes = [
    ["a syntax error", "const a = 1\nconst = 2\n", {}, /: SyntaxError: .* \(dropped\.js:2\)\nconst = 2\n +\^$/],
    ["one in a group", "\n\nconst = 2", { options: { group: "main" } }, /: SyntaxError: .* \(dropped\.js:3\)/],
    ["one in a long line", `\n${"0;".repeat(5000)} const = 2`, {}, /: SyntaxError: .* \(dropped\.js:2\)$/],
    ["an early end", "export default () => {\n", {}, /: SyntaxError: Unexpected end of input \(dropped\.js:2\)/],
    ["one in TypeScript", "let a: 1\nconst = 2\n", { typescript: true }, /\(dropped\.ts:2\)$/],
    ["a missing export", `\nimport { nope } from "node:fs"`, {}, /: SyntaxError: .*'nope' \(dropped\.js:2\)/],
    ["a missing package", `import "nope"`, {}, /'nope' imported from dropped\.js/],
    ["a missing file", `import "./nope.js"`, {}, /'\.\/nope\.js' imported from dropped\.js/]
  ] as const

  it.each(mistakes)("names the function, and not its bundle, for %s in a raw file", async (_, code, more, expected) => {
    const response = await cluster.node("n1").call("/system/functions", {
      method: "POST",
      headers: { "content-type": "application/json" },
      body: JSON.stringify({ service: "dropped", bundle: btoa(code), ...more })
    })
    const { lines = [], message } = JSON.parse(response.body)
    assert.match(message, expected)
    for (const text of [message, ...lines]) {
      assert.notMatch(text, /[0-9a-f]{64}/)
      assert.notInclude(text, cluster.folder)
    }
  })

  it("has no effect if the client disconnects while the function loads", async () => {
    const node = cluster.node("n2")
    const path = await write("hangs.ts", `console.log("begins to load")\nawait new Promise(() => {})\nexport default 1`)
    const client = spawn(process.execPath, [await bundled(), "deploy", path, "--server", node.http], {
      env: { ...process.env, ...site.env },
      stdio: "ignore"
    })
    const host = await waitUntil(
      "it loads",
      async () => cluster.alive.find(({ stderr }) => stderr.includes("begins to load")) ?? false
    )
    client.kill("SIGINT")
    await waitUntil(
      "its start is given up",
      async () => /could not start an instance.*reason=stopped/.test(host.stderr)
    )
    assert.strictEqual((await node.call("/system/functions/hangs")).status, 404)
  })
})

describe("a cluster with a certificate", () => Essentials.suite(() => site))
