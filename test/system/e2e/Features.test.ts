/** Uses every feature once with the settings that `shoal machine add` gives, and once with the default data
 * directory. Other files test the details. The tests run in order. */
import { afterAll, beforeAll, describe, expect, it } from "@effect/vitest"
import { once } from "node:events"
import * as Fs from "node:fs"
import * as Https from "node:https"
import * as Path from "node:path"
import type { Duplex } from "node:stream"
import * as Corpus from "../packages/Corpus.ts"
import * as Essentials from "./Essentials.ts"
import * as Site from "./Site.ts"

const setups = {
  "a server's settings": { args: ["--isolation=required"] },
  "the default data directory": { defaultDataDir: true }
}

const express = {
  "package.json": JSON.stringify({ scripts: { start: "node server.js" }, dependencies: { express: "5", ws: "8" } }),
  "public/index.html": "<h1>Notes</h1>",
  "server.js": `const server = require("express")()
    .get("/", (_, response) => response.sendFile(__dirname + "/public/index.html"))
    .get("/pid", (_, response) => response.send(id))
    .get("/env", (_, response) => response.send(process.env.LEVEL + " " + process.env.PASSWORD))
    .listen(process.env.PORT)
  const id = crypto.randomUUID()
  new (require("ws").Server)({ server }).on("connection", (socket) => socket.send("welcome"))`
}

const handler = (text: string) => ({
  "index.js": `export default async (request) => {
    console.log("called " + new URL(request.url).pathname + " with " + await request.text())
    return new Response("${text}")
  }`
})

describe.each(Object.entries(setups))("a cluster with %s", (_, options) => {
  let site: Site.Site
  beforeAll(async () => {
    const handlers = ["--on=query:ping=echo pong", "--on=user:note=cat >> $TMPDIR/notes.txt"]
    site = await Site.start(2, { ...options, args: [...handlers, ..."args" in options ? options.args : []] })
  })
  afterAll(() => site?.cluster.stop())

  Essentials.suite(() => site)

  it("prints the admin token, and adds a certificate", async () => {
    expect(`Bearer ${await site.run("key", "token")}`).toBe(site.headers.authorization)
    expect(await site.run("cert", "add", site.files.chain, site.files.key)).toContain("*.site.test")
  })

  it("serves an Express app that sends its own files, with a variable and a secret", async () => {
    const packages = ["express", "ws"]
    Corpus.addTo(site.write("notes", express), packages, Corpus.subset(packages))
    const set = await site.attempt(["secret", "set", "PASSWORD"], { input: "hunter2!" })
    expect(set.code, set.stderr).toBe(0)
    await site.deploy("notes", {}, "--health=/", "--secret=PASSWORD", "--env=LEVEL=info", "--single-instance")
    await site.expectEverywhere("notes", "/", "<h1>Notes</h1>")
    await site.expectEverywhere("notes", "/env", "info hunter2!")
  })

  it("accepts a WebSocket", async () => {
    const { headers, ...target } = site.target("notes")
    const handshake = { "sec-websocket-key": "dGhlIHNhbXBsZSBub25jZQ==", "sec-websocket-version": "13" }
    const request = Https.get({
      ...target,
      headers: { ...headers, ...handshake, connection: "upgrade", upgrade: "websocket" }
    })
    const [, socket, head] = await once(request, "upgrade") as [unknown, Duplex, Buffer]
    expect(String(head.length > 0 ? head : (await once(socket, "data"))[0])).toContain("welcome")
    socket.destroy()
  })

  it("updates, restarts and runs a command", async () => {
    await site.run("update", "notes", "--env=LEVEL=debug")
    await site.expectEverywhere("notes", "/env", "debug hunter2!")
    const { body } = await site.visit("notes", "/pid")
    await site.run("restart", "notes")
    await expect.poll(() => site.visit("notes", "/pid")).toSatisfy((next) => next.status === 200 && next.body !== body)
    expect(await site.run("run", "notes", "--", "echo $LEVEL && cat public/index.html")).toBe("debug\n<h1>Notes</h1>")
  })

  it("serves a static site", async () => {
    await site.deploy("pages", { "index.html": "home", _redirects: "/old /\n" })
    await site.expectEverywhere("pages", "/", "home")
    expect(await site.visit("pages", "/old")).toMatchObject({ status: 301, headers: { location: "/" } })
  })

  it("rolls a handler out and back", async () => {
    await site.deploy("hello", handler("one"))
    await site.deploy("hello", handler("two"), "--share=50%", "--by-hand")
    await site.run("rollout", "hello", "promote")
    await site.expectEverywhere("hello", "/", "two")
    await site.run("rollback", "hello")
    await site.expectEverywhere("hello", "/", "one")
  })

  it("runs jobs and schedules", async () => {
    await site.deploy("report", handler("done"), "--schedule=0 3 1 1 *", "--schedule-path=/yearly")
    await site.run("invoke", "report", "--async", "--data=a job")
    await site.expectLogged("report", "with a job")
    await site.run("schedules", "run", "report")
    await site.expectLogged("report", "called /yearly")
    expect(await site.run("logs", "report")).toContain("with a job")
  })

  it("translates another platform's project, and runs its routes and schedule beside its files", async () => {
    const folder = site.write("moved", {
      "netlify.toml": `build.publish = "public"\nfunctions.tick.schedule = "@yearly"`,
      "public/about.html": "about",
      "netlify/functions/tick.js": `export default () => console.log("ticked")`,
      "netlify/functions/item.ts": `export const config = { path: "/items/:id" }
        export default (_: Request, { params }: { params: { id: string } }) => new Response(params.id)`
    })
    await site.run("init", folder)
    await site.deploy("moved", {})
    await site.expectEverywhere("moved", "/about.html", "about")
    await site.expectEverywhere("moved", "/about", "about")
    await site.expectEverywhere("moved", "/items/7", "7")
    const headers = { "x-shoal-schedule": "@yearly", "x-shoal-scheduled-time": "2030-01-01T00:00:00Z" }
    const forged = Https.get({
      ...site.target("moved"),
      path: "/.schedule/netlify/functions/tick-js",
      headers: { ...site.target("moved").headers, ...headers }
    })
    expect((await once(forged, "response"))[0].resume().statusCode).toBe(404)
    await site.run("schedules", "run", "moved")
    await site.expectLogged("moved", "ticked")
  })

  it("limits a token to its function", async () => {
    const env = { SHOAL_TOKEN: await site.run("token", "create", "ci", "--function=hello") }
    const deploy = (name: string) => site.attempt(["deploy", site.write(name, handler("from CI"))], { env })
    expect(await deploy("hello")).toMatchObject({ code: 0 })
    await site.expectEverywhere("hello", "/", "from CI")
    expect(await deploy("report")).toMatchObject({ code: 1, stderr: expect.stringContaining("report") })
    await site.expectEverywhere("report", "/", "done")
  })

  it("restores a removed app from a backup", async () => {
    const file = Path.join(site.cluster.folder, "backup.tar")
    await site.run("backup", file)
    await site.run("remove", "notes")
    await expect.poll(() => site.visit("notes", "/")).toMatchObject({ status: 404 })
    await site.run("restore", file, "notes")
    await site.expectEverywhere("notes", "/env", "debug hunter2!")
  })

  it("delivers events and queries", async () => {
    expect((await site.run("query", "ping")).match(/pong/g)).toHaveLength(2)
    await site.run("event", "note", "remember this")
    const notes = () => Fs.readFileSync(Path.join(site.cluster.folder, "notes.txt"), "utf8")
    await expect.poll(() => notes().match(/remember this/g)).toHaveLength(2)
  })

  it("hands over the master role, and reports its state", async () => {
    await site.run("handover", "--to=n2")
    expect(await site.cluster.settled(2)).toBe("n2")
    const node = site.cluster.node("n2")
    expect((await node.call("/metrics")).body).toContain("shoal_gateway_calls_total")
    expect(await node.call("/ui")).toMatchObject({ status: 200, body: expect.stringContaining("<title>") })
    await expect.poll(() => site.attempt(["doctor"]), { interval: 1000 }).toMatchObject({ code: 0 })
  })
})
