/** Reaches the key-value store from a thread, a sandbox and a group, on real nodes. */
import { afterEach, beforeEach, describe, expect, it } from "@effect/vitest"
import * as Site from "./Site.ts"

const handler = `export default {
  async fetch(request, env, context) {
    const { pathname } = new URL(request.url)
    if (pathname === "/count") return Response.json([await env.OWN.increment("n"), await env.ALL.increment("n")])
    if (pathname !== "/late") return new Response(await env.OWN.get(pathname.slice(1)))
    console.log("the token is " + env.SHOAL_KV_TOKEN + ".")
    context.waitUntil(new Promise((done) => setTimeout(done, 1500)).then(() => env.OWN.increment("waited")))
    return new Response(env.SHOAL_KV_TOKEN)
  },
  scheduled: (_, env) => env.OWN.put("ran", "yes")
}`

describe.each(["off", "required"])("key-value bindings with isolation %s", (isolation) => {
  let site: Site.Site
  // Each test has its own cluster, because one of them stops a node.
  beforeEach(async () => {
    // A stopping node does not wait for `waitUntil`, so it must linger for longer than the handler's task takes.
    site = await Site.start(2, { args: [`--isolation=${isolation}`, "--linger=5s"] })
  })
  afterEach(() => site?.cluster.stop())
  const call = (path: string, node = "n1") => site.cluster.node(node).call(`/function/${path}`)
  const text = async (path: string, node?: string) => (await call(path, node)).body
  const deploy = (name: string, ...flags: ReadonlyArray<string>) =>
    site.deploy(name, { "index.js": handler }, "--kv=OWN", "--kv=ALL=all", ...flags)

  it("keeps private namespaces apart, alone and in a group, and keeps them after a removal", async () => {
    await Promise.all([deploy("alone", "--schedule=@yearly"), deploy("one", "--group=g"), deploy("two", "--group=g")])
    for (const [index, name] of ["alone", "one", "two"].entries()) {
      expect(await text(`${name}/count`)).toBe(`[1,${index + 1}]`)
    }
    await site.run("remove", "two")
    await deploy("two")
    expect(await text("two/count", "n2")).toBe("[2,4]")
    await site.run("schedules", "run", "alone")
    await site.expectEverywhere("alone", "/ran", "yes")
  })

  it("masks the token, and serves waitUntil while the node drains", async () => {
    await Promise.all([deploy("alone"), deploy("one", "--group=g")])
    const token = await text("one/late")
    await site.expectLogged("one", "the token is")
    expect(await site.run("logs", "one")).not.toContain(token)
    const node = site.cluster.node(String((await call("alone/late")).headers["x-shoal-node"]))
    node.kill("SIGTERM")
    await expect.poll(() => node.exit).toBe(0)
    expect(await text("alone/waited", node.name === "n1" ? "n2" : "n1")).toBe("1")
  })
})
