/** Tests a cluster built from the installed package: five CLI nodes, plus an embedded member and a bundled node from
 * each project. */
import * as Assert from "node:assert/strict"
import * as Fs from "node:fs"
import * as Tokens from "../../tools/Tokens.ts"
import { waitUntil } from "../../tools/Waiting.ts"
import type { Project, Running } from "./Project.ts"

interface Options {
  readonly oldest: Project
  readonly newest: Project
  readonly test: (name: string, run: () => Promise<void>) => Promise<unknown>
}

const text = async (url: string): Promise<string> => {
  const response = await fetch(url)
  return `${response.status} ${await response.text()}`
}

interface Member {
  readonly id: string
  readonly address: string
  readonly status: string
}

const alive = async (server: string): Promise<ReadonlyArray<Member>> => {
  const members = await (await Tokens.fetch(`${server}/system/members`)).json() as ReadonlyArray<Member>
  return members.filter(({ status }) => status === "alive")
}

/** The exit code of Effect's `runMain` after a signal. */
const interrupted = 130

/** Waits for `shoal dev --json` to report that all nodes are ready. */
const ready = async (dev: Running): Promise<ReadonlyArray<string>> => {
  const line = await waitUntil("five nodes", () => {
    if (dev.process.exitCode !== null) throw new Error(dev.output)
    return dev.output.split("\n").find((line) => line.includes(`"event":"ready"`))
  })
  const { urls }: { readonly urls: ReadonlyArray<string> } = JSON.parse(line)
  return urls.map((url) => new URL(url).origin)
}

/** The address that the embedded node logs. */
const embedded = (program: Running): Promise<string> =>
  waitUntil("an embedded node", () => {
    if (program.process.exitCode !== null) throw new Error(program.output)
    return /(http:\/\/127\.0\.0\.1:\d+)\/function\/greet/.exec(program.output)?.[1]
  })

export const use = async ({ newest, oldest, test }: Options): Promise<void> => {
  const running: Array<Running> = []
  const start = (project: Project, command: string, args: ReadonlyArray<string>): Running => {
    const started = project.start(command, args)
    running.push(started)
    return started
  }
  let servers: ReadonlyArray<string> = []
  let seed = ""
  await test("five nodes run a function", async () => {
    servers = await ready(start(oldest, "shoal", ["dev", "--nodes", "5", "--port", "0", "--json", "hello.ts"]))
    for (const server of servers) Assert.equal(await text(`${server}/function/hello?name=Ada`), "200 Hello, Ada!\n")
    Assert.match(await text(`${servers[0]}/ui`), /^200 <!doctype html>/)
    seed = (await alive(servers[0] ?? ""))[0]?.address ?? ""
  })
  await test("a program that embeds a node can be bundled", async () => {
    await newest.run("esbuild", ["node.ts", "--bundle", "--platform=node", "--format=esm", "--outfile=out/node.js"])
    await oldest.run("rolldown", ["node.ts", "--platform", "node", "--dir", "out"])
  })
  await test("a page that uses the typed client can be bundled for a browser", async () => {
    Fs.writeFileSync(`${newest.folder}/page.js`, `export { client } from "shoal/Functions"`)
    await newest.run("esbuild", ["page.js", "--bundle", "--outfile=out/page.js"])
  })
  await test("embedded members and bundled nodes on both Effect versions join and call each other's functions", async () => {
    const programs = [newest, oldest].map((project) => {
      start(project, "node", ["member.ts", seed])
      return start(project, "node", ["out/node.js", seed])
    })
    const nodes = await Promise.all(programs.map(embedded))
    await waitUntil("all members", async () => (await alive(servers[0] ?? "")).length === 9)
    for (const server of [...servers, ...nodes]) {
      Assert.equal(await text(`${server}/function/greet`), "200 hi")
      Assert.equal(await text(`${server}/function/hello`), "200 Hello, world!\n")
    }
  })
  await test("all processes shut down on request", async () => {
    const [dev, ...codes] = await Promise.all(running.map((one) => one.stop()))
    const said = running.map(({ output }) => output.slice(-500)).join("\n")
    Assert.equal(dev, 0, said)
    for (const code of codes) Assert.equal(code, interrupted, said)
  })
}
