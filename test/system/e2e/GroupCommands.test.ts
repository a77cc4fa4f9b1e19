/** Tests the commands that manage groups on real nodes. */
import { afterAll, assert, beforeAll, describe, it } from "@effect/vitest"
import { randomBytes } from "node:crypto"
import * as Fs from "node:fs"
import * as Path from "node:path"
import type * as Schemas from "../../../src/platform/api/Schemas.ts"
import * as Spawned from "../../cli/fixtures/Spawned.ts"
import * as Tokens from "../../tools/Tokens.ts"
import { LocalCluster, shoal, waitUntil } from "./LocalCluster.ts"

let cluster: LocalCluster
const cli = (command: string, ...args: ReadonlyArray<string>) =>
  shoal([command, "--server", cluster.node("n1").http, ...args])
const succeed = async (command: string, ...args: ReadonlyArray<string>) => {
  const run = await cli(command, ...args)
  assert.strictEqual(run.code, 0, run.stdout + run.stderr)
  return run
}
const write = (name: string, code = "export default () => new Response(\"ok\")"): string => {
  const path = Path.join(cluster.folder, `${name}.js`)
  Fs.writeFileSync(path, code)
  return path
}
const groupOf = async (name: string) =>
  (await cluster.node("n2").json<Schemas.Described>(`/system/functions/${name}`)).options?.group

beforeAll(async () => {
  cluster = await LocalCluster.start(2, { env: { SHOAL_KEY: randomBytes(32).toString("base64") } })
  await succeed("deploy", write("cart"), write("mail"))
})
afterAll(() => cluster.stop())

describe("groups", () => {
  it("moves functions in without their code, and names one that cannot join", async () => {
    await succeed("deploy", write("app"), "--runtime", "process")
    const { code, stderr, stdout } = await cli("update", "cart", "app", "mail", "--group", "shop")
    assert.deepStrictEqual([code, stdout.split("\n").at(-2)], [1, "2 updated, 0 unchanged, 1 failed"])
    assert.include(stderr, "app cannot join the group shop: it runs as a process")
    assert.strictEqual((await cluster.node("n2").call("/function/cart")).body, "ok")
    assert.match((await succeed("functions")).stdout, /GROUP.*\napp +\w+ +- .*\ncart +\w+ +shop /)
    assert.include((await succeed("functions", "cart")).stdout, "in the group shop")
    assert.match((await succeed("versions", "cart")).stdout, / shop +live/)
  })

  it("keeps the group in a deploy, unless that replaces the settings", async () => {
    await succeed("deploy", write("cart"))
    assert.strictEqual(await groupOf("cart"), "shop")
    assert.include((await succeed("deploy", write("cart"), "--replace")).stdout, "removed: group")
    assert.isUndefined(await groupOf("cart"))
  })

  it("moves functions out", async () => {
    assert.include((await succeed("update", "cart", "mail", "--reset", "group")).stdout, "1 updated, 1 unchanged")
    assert.isUndefined(await groupOf("mail"))
  })

  it("names a member that moved out in every node's doctor and in a gauge, until it is replaced", async () => {
    await succeed("deploy", write("quits", "export default () => process.exit(1)"), "--group", "shop")
    const findings = async (node: string) =>
      (await cluster.node(node).json<Schemas.Checkup>("/system/doctor")).findings.filter((_) => _.check === "groups")
    await waitUntil("the member moves out", async () => {
      await cluster.node("n1").call("/function/quits")
      return (await findings("n1")).length > 0
    })
    for (const node of ["n1", "n2"]) {
      const [finding] = await findings(node)
      assert.match(finding?.text ?? "", /^quits@\w+ runs outside the group shop on n.* \(exit\)/)
      assert.deepStrictEqual([finding?.isWell, typeof finding?.remedy], [true, "string"])
    }
    const metrics = await Promise.all(cluster.alive.map(async (node) => (await node.call("/metrics")).body))
    assert.include(metrics.join(), `shoal_group_separated_members{cause="exit"} 1`)
    await succeed("deploy", write("quits"), "--group", "shop")
    assert.isEmpty(await findings("n1"))
  })

  it("says why a function will not stay in its group, in the deploy and in the listings", async () => {
    const path = write("patcher", "URL.prototype.toJSON = () => 1\nexport default () => new Response()")
    const reason = "because it changes URL.prototype.toJSON"
    for (const _ of ["first", "repeated"]) {
      assert.include((await succeed("deploy", path, "--group", "shop")).stderr, `outside the group shop, ${reason}`)
    }
    assert.match((await succeed("functions")).stdout, /\npatcher +\w+ +shop \(moved out\) /)
    assert.include((await succeed("functions", "patcher")).stdout, reason)
    assert.include((await succeed("update", "patcher", "--group", "other")).stderr, reason)
  })

  it("masks a member's secret in the log of a neighbor that has none", async () => {
    await shoal(["secret", "set", "KEY", "--server", cluster.node("n1").http], { input: "the-owners-key" })
    const everywhere = ["--group", "shop", "--min-instances", "2"]
    await succeed("deploy", write("owner"), "--secret", "KEY", ...everywhere)
    await waitUntil(
      "both nodes run it",
      async () => (await cluster.node("n1").json<Schemas.Described>("/system/functions/owner")).warm.length === 2
    )
    await succeed(
      "deploy",
      write("echo", `export default () => (console.log("got the-owners-key"), new Response())`),
      "--group",
      "shop"
    )
    await cluster.node("n1").call("/function/echo")
    await waitUntil("the line", async () => (await succeed("logs", "echo")).stdout.includes("got "))
    assert.include((await succeed("logs", "echo")).stdout, "got [secret]")
  })

  it("runs the functions of shoal dev in a group", async () => {
    const args = ["dev", "--json", "--port", "0", "--nodes", "1", "--group", "shop", write("cart")]
    const dev = Spawned.start(args, { entry: Spawned.realEntry })
    try {
      const [, url = ""] = await dev.until(/"urls":\["(.*?)"/)
      const described = await Tokens.fetch(new URL("/system/functions/cart", url))
      assert.deepInclude(await described.json(), { options: { group: "shop" } })
    } finally {
      dev.child.kill("SIGTERM")
      await dev.ended
    }
  })
})
