/** Domains and static sites on a real cluster. */
import { expect, it } from "@effect/vitest"
import * as Fs from "node:fs"
import * as Path from "node:path"
import { shoal, waitUntil } from "./LocalCluster.ts"
import * as SharedCluster from "./SharedCluster.ts"
import { deploySite } from "./StaticSite.ts"

const cluster = await SharedCluster.use()

const run = async (expected: number, ...args: ReadonlyArray<string>): Promise<string> => {
  const { code, stderr, stdout } = await shoal([...args, "--server", cluster.node("n2").http])
  expect(code, stderr).toBe(expected)
  return stdout + stderr
}

const write = (name: string, files: Readonly<Record<string, string>>): string => {
  const directory = Path.join(cluster.folder, "apps", name)
  Fs.rmSync(directory, { force: true, recursive: true })
  Fs.mkdirSync(directory, { recursive: true })
  for (const [file, text] of Object.entries(files)) Fs.writeFileSync(Path.join(directory, file), text)
  return directory
}

const app = (name: string, label: string, settings = {}): string =>
  write(name, {
    "index.js": `export default ({ url }) => new Response(["${label}", url, process.env.NODE_ENV].join(" "))`,
    "function.json": JSON.stringify(settings)
  })

const getAll = (host: string, path: string) =>
  Promise.all(cluster.nodes.map((node) => node.call(path, { headers: { host } })))

const serves = (host: string, path: string, text: string) =>
  waitUntil(
    `${host}${path} serves ${text}`,
    async () => (await getAll(host, path)).every(({ body }) => body.includes(text))
  )

it("keeps a domain through redeploys, rollbacks and restores", async () => {
  await run(0, "deploy", app("shop", "one"))
  expect(await run(0, "deploy", app("shop", "two", { domains: ["www.test"] }), "--domain", "Shop.test")).toContain(
    "http://shop.test:"
  )
  await serves("shop.test", "/system/status", "two http://shop.test/system/status production")
  await run(0, "rollback", "shop")
  await serves("www.test", "/", "one")
  await run(0, "deploy", app("shop", "three", { domains: ["www.test"] }), "--domain", "x.test/app", "--keep-prefix")
  await serves("x.test", "/app/a", "http://x.test/app/a")
  await run(0, "domains", "remove", "x.test/app")
  await serves("shop.test", "/ui", "three http://shop.test/ui production")

  expect(await run(1, "deploy", app("rival", "rival"), "--domain", "shop.test")).toContain(
    "belongs to the function shop"
  )
  expect((await cluster.node("n2").call("/system/functions/rival")).status).toBe(404)
  const backup = Path.join(cluster.folder, "backup.tar")
  await run(0, "backup", backup)
  await run(0, "deploy", app("rival", "rival"))
  await run(0, "domains", "add", "www.test", "rival", "--force")
  await serves("www.test", "/", "rival")

  await run(0, "remove", "shop")
  await serves("shop.test", "/", "no domain matches")
  expect(await run(0, "restore", backup)).toContain("www.test cannot be restored")
  await serves("shop.test", "/", "three")
  await run(0, "domains", "remove", "www.test")
  expect(JSON.parse(await run(0, "domains", "--json"))).toMatchObject([{ domain: "shop.test", function: "shop" }])
})

it("serves a static site from every node, including during a rollout", async () => {
  await deploySite(cluster.node("n2"), { "index.html": "old page", "old.js": "old script" }, { domains: ["site.test"] })
  await serves("site.test", "/users/1", "old page")
  const responses = await getAll("site.test", "/old.js")
  expect(responses.map(({ headers }) => headers["x-shoal-node"])).toEqual(cluster.nodes.map(({ name }) => name))
  expect([...new Set(responses.map(({ headers }) => headers.etag))]).toEqual([expect.any(String)])
  expect(await cluster.node("n2").json("/system/functions/site")).toMatchObject({ warm: [], domains: ["site.test"] })

  await deploySite(
    cluster.node("n2"),
    { "index.html": "new page", "new.js": "new script" },
    { rollout: { shares: [50], byHand: true } }
  )
  await serves("site.test", "/new.js", "new script")
  const twice = async (path: string) =>
    new Set([...await getAll("site.test", path), ...await getAll("site.test", path)].map(({ body }) => body))
  expect(await twice("/")).toEqual(new Set(["old page", "new page"]))
  expect(await twice("/old.js")).toEqual(new Set(["old script"]))
})
