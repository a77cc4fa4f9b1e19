import { assert, describe, it } from "@effect/vitest"
import * as Crypto from "node:crypto"
import * as Fakes from "../Fakes.ts"
import * as Nodes from "../Nodes.ts"

const seen: Array<Parameters<Fakes.Handler>[0]> = []

const start = () =>
  Nodes.start({
    functions: [Fakes.manifestOf("hello"), Fakes.manifestOf("ui")],
    handler: (head, stream) => {
      seen.push(head)
      stream.onEnd = () =>
        Fakes.reply(stream, "\u0000<b>", {
          status: 302,
          headers: [["location", "/function/hello/steal"], ["x-a", "1"]]
        })
    }
  })

const tokenOf = async (node: Nodes.Node): Promise<string> =>
  String(Nodes.errorOf(await Nodes.call(node, "/system/token", { method: "POST" }))["token"])

describe("the dashboard", () => {
  it("is a single sandboxed file that loads nothing else", async () => {
    await using nodes = await start()
    const { headers, status, text } = await Nodes.call(nodes.first, "/ui")
    assert.strictEqual(status, 200)
    assert.strictEqual(headers["content-type"], "text/html; charset=utf-8")
    // This only catches a dependency that is bundled by accident.
    assert.isBelow(text.length, 100_000)
    assert.notMatch(text, /<(?:script|link|img|iframe)[^>]* (?:src|href)="(?!data:)/)
    const policy = new Map(
      String(headers["content-security-policy"]).split("; ").map((one) => {
        const [name = "", ...values] = one.split(" ")
        return [name, values.join(" ")]
      })
    )
    assert.strictEqual(policy.get("default-src"), "'none'")
    assert.strictEqual(policy.get("frame-ancestors"), "'none'")
    assert.strictEqual(policy.get("sandbox"), "allow-scripts allow-forms allow-popups allow-popups-to-escape-sandbox")
    const script = /<script>([^]*)<\/script>/.exec(text)?.[1] ?? ""
    const hash = Crypto.createHash("sha256").update(script).digest("base64")
    assert.strictEqual(policy.get("script-src"), `'sha256-${hash}'`)
    assert.deepInclude(headers, { "referrer-policy": "no-referrer", "cache-control": "no-store" })
    assert.strictEqual((await Nodes.call(nodes.first, "/ui", { method: "POST" })).status, 405)
  })

  it("does not shadow a function named ui", async () => {
    await using nodes = await start()
    assert.strictEqual((await Nodes.call(nodes.first, "/function/ui")).headers["x-shoal-node"], "n1")
  })

  it("can use the admin API only with this node's token", async () => {
    await using nodes = await Nodes.start({ count: 2, functions: [], handler: () => {} })
    const token = await tokenOf(nodes.first)
    assert.match(token, /^[\w-]{32}$/)
    const ask = (headers: Record<string, string>, node = nodes.first) =>
      Nodes.call(node, "/system/token", { method: "POST", headers })
    const page = { origin: "null" }
    const own = { authorization: `Bearer ${token}` }
    assert.strictEqual((await ask({ ...page, ...own })).status, 200)
    assert.strictEqual((await ask({ ...page, ...own }, nodes.second)).status, 403)
    assert.strictEqual((await ask({ ...page, authorization: `Bearer ${token.replace(/.$/, "!")}` })).status, 403)
    for (const origin of ["null", `http://127.0.0.1:${nodes.first.port}`]) {
      assert.strictEqual((await ask({ origin })).status, 403)
    }
  })

  it("keeps its token when the node is replaced", async () => {
    const pageToken = "the-token-of-the-former-one"
    await using nodes = await Nodes.start({ functions: [], handler: () => {}, clients: { pageToken } })
    assert.strictEqual(await tokenOf(nodes.first), pageToken)
    const headers = { origin: "null", authorization: `Bearer ${pageToken}` }
    assert.strictEqual((await Nodes.call(nodes.first, "/system/token", { method: "POST", headers })).status, 200)
  })

  it("can read responses and errors that other origins cannot", async () => {
    await using nodes = await start()
    const permission = { method: "OPTIONS", headers: { origin: "null", "access-control-request-method": "GET" } }
    const asked = await Nodes.call(nodes.first, "/system/status", permission)
    assert.strictEqual(asked.status, 200)
    assert.include(asked.headers["access-control-allow-headers"], "Authorization")
    const refused = await Nodes.call(nodes.first, "/system/status", { headers: { origin: "null" } })
    assert.deepStrictEqual([refused.status, refused.headers["access-control-allow-origin"]], [403, "null"])
    for (const origin of ["http://evil.example", `http://127.0.0.1:${nodes.first.port}`]) {
      const headers = { origin, "access-control-request-method": "GET" }
      const other = await Nodes.call(nodes.first, "/system/status", { method: "OPTIONS", headers })
      assert.deepStrictEqual([other.status, other.headers["access-control-allow-origin"]], [403, undefined])
    }
  })

  it("receives function responses as data without exposing its token", async () => {
    await using nodes = await start()
    const headers = { authorization: `Bearer ${await tokenOf(nodes.first)}`, origin: "null" }
    const call = (body: unknown) =>
      Nodes.call(nodes.first, "/system/call", { method: "POST", headers, body: JSON.stringify(body) })
    seen.length = 0
    const sent = { path: "/function/hello/a?b=%20", method: "PUT", headers: { "x-one": "1" }, body: btoa("body") }
    const { headers: answered, status, text } = await call(sent)
    assert.deepStrictEqual([status, answered["location"]], [200, undefined])
    const end = text.indexOf("\n")
    const head = JSON.parse(text.slice(0, end))
    assert.strictEqual(head.status, 302)
    assert.deepInclude(head.headers, ["location", "/function/hello/steal"])
    assert.strictEqual(text.slice(end + 1), "\u0000<b>")
    const [got] = seen
    assert.deepInclude(got, { method: "PUT", url: "/a?b=%20" })
    const names = got?.headers.map(([name]) => name) ?? []
    assert.include(names, "x-one")
    for (const name of ["authorization", "origin", "referer", "cookie"]) assert.notInclude(names, name)
    for (
      const bad of [
        undefined,
        {},
        { path: "/system/status" },
        { path: "/function/../system/status" },
        { path: "/function/%2e%2e/system/status" },
        { path: "//evil.example/" },
        { path: "/function/hello", method: "TRACE" },
        { path: "/function/hello", headers: { host: "a" } },
        { path: "/function/hello", headers: { "x-a": "1\r\nx-b: 2" } },
        { path: "/function/hello", body: 1 }
      ]
    ) assert.strictEqual((await call(bad)).status, 400, JSON.stringify(bad))
    assert.lengthOf(seen, 1)
  })
})
