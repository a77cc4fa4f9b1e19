/** A cluster with a key and public listeners, for tests and benchmarks. Set-up and polling use the admin API, because
 * each CLI call costs over half a second of CPU time. */
import assert from "node:assert/strict"
import { randomBytes } from "node:crypto"
import { once } from "node:events"
import * as Fs from "node:fs"
import type { IncomingMessage } from "node:http"
import * as Https from "node:https"
import * as Path from "node:path"
import { text } from "node:stream/consumers"
import { expect } from "vitest"
import * as Project from "../../bundler/Project.ts"
import * as TestCertificates from "../../platform/certificates/TestCertificates.ts"
import {
  adminHeaders,
  type Answer,
  LocalCluster,
  type Node,
  request,
  shoal,
  type StartOptions,
  waitUntil
} from "./LocalCluster.ts"

export type Site = Awaited<ReturnType<typeof start>>

export interface Options extends StartOptions {
  /** The names on the certificate. Defaults to `*.site.test`. */
  readonly hosts?: ReadonlyArray<string>
}

export interface Ports {
  readonly plain: number
  readonly tls: number
}

/** The public ports of the node that runs a function, and those of the other node. */
export type Routes = Readonly<Record<"local" | "forwarded", Ports>>

/** Returns a node's public ports, which stay the same when an upgrade replaces it. */
export const portsOf = async (node: Node): Promise<Ports> => {
  const ready = JSON.parse(await waitUntil("the node to be ready", () => /\{"event":"ready".*/.exec(node.stdout)?.[0]))
  return { plain: Number(ready.public.split(":")[1]), tls: Number(ready.publicTls.split(":")[1]) }
}

/** The host at which `deploySingle` serves a function over HTTPS, if it is one of `Options.hosts`. */
export const tlsHost = (name: string): string => `tls.${name}.test`

/** Starts the nodes and adds a certificate. The caller must stop the cluster. */
export const start = async (size: number, { args = [], hosts = ["*.site.test"], ...options }: Options = {}) => {
  const env = { ...options.env, SHOAL_KEY: randomBytes(32).toString("base64") }
  const headers = adminHeaders(env.SHOAL_KEY)
  const listeners = ["--public=127.0.0.1:0", "--public-tls=127.0.0.1:0"]
  const cluster = await LocalCluster.start(size, { ...options, args: [...listeners, ...args], env, headers })
  const { chain, key } = TestCertificates.create(hosts)
  const files = { chain: Path.join(cluster.folder, "chain.pem"), key: Path.join(cluster.folder, "key.pem") }
  const ports: Array<number> = []

  /** The node that receives commands. */
  const server = (): Node => cluster.node(size === 1 ? "n1" : "n2")

  /** Runs the CLI, whatever its exit code. */
  const attempt = (args: ReadonlyArray<string>, options: Parameters<typeof shoal>[1] = {}) =>
    shoal(args, { ...options, env: { SHOAL_SERVER: server().http, ...options.env ?? env } })

  /** Runs a command that must succeed, and returns its standard output. */
  const run = async (...args: ReadonlyArray<string>): Promise<string> => {
    const { code, stderr, stdout } = await attempt(args)
    expect(code, `shoal ${args.join(" ")}: ${stdout}${stderr}`).toBe(0)
    return stdout.trim()
  }

  /** Writes a project, and returns its directory. */
  const write = (name: string, files: Record<string, string>): string => {
    const folder = Path.join(cluster.folder, "projects", name)
    Project.write(folder, files)
    return folder
  }

  /** Options for an HTTPS request to `NAME.site.test` through one node. */
  const target = (name: string, port = ports[0]) => {
    const host = `${name}.site.test`
    return { host: "127.0.0.1", port, servername: host, headers: { host }, ca: chain, agent: false }
  }

  const visit = async (name: string, path: string, port?: number): Promise<Answer> => {
    const [response] = await once(Https.get({ ...target(name, port), path }), "response") as [IncomingMessage]
    return { status: response.statusCode ?? 0, headers: response.headers, body: await text(response) }
  }

  /** Waits until a deploy has reached every node. */
  const expectEverywhere = async (name: string, path: string, body: string): Promise<void> => {
    for (const port of ports) await expect.poll(() => visit(name, path, port)).toMatchObject({ status: 200, body })
  }

  /** Deploys a project at `NAME.site.test`. */
  const deploy = (name: string, files: Record<string, string>, ...flags: ReadonlyArray<string>): Promise<string> =>
    run("deploy", write(name, files), `--domain=${name}.site.test`, ...flags)

  /** Deploys a single instance to two nodes, so that a call is local or forwarded depending on the node that receives
   * it. The function is served at `NAME.test` and at its `tlsHost`. The CLI is of the same build as the nodes. */
  const deploySingle = async (name: string, path: string, flags: ReadonlyArray<string> = []): Promise<Routes> => {
    const [first, second] = [cluster.node("n1"), cluster.node("n2")]
    const settings = [`--name=${name}`, `--domain=${name}.test`, `--domain=${tlsHost(name)}`, "--single-instance"]
    const deployed = await shoal(["deploy", path, ...settings, ...flags, "--server", first.http], { ...options, env })
    assert.equal(deployed.code, 0, deployed.stderr)

    const { body, headers, status } = await first.call(`/function/${name}`)
    assert.equal(status, 200, `${name} responded with ${status}: ${body}`)
    await waitUntil(`${name} to reach n2`, async () => (await second.call(`/function/${name}`)).status === 200)

    const [local, forwarded] = headers["x-shoal-node"] === first.name ? [first, second] : [second, first]
    return { local: await portsOf(local), forwarded: await portsOf(forwarded) }
  }

  /** Deploys a handler that needs no bundling at `NAME.site.test`. It also reaches a node that an upgrade has replaced. */
  const deployCode = async (name: string, code: string): Promise<{ readonly urls: ReadonlyArray<string> }> => {
    const bundle = Buffer.from(code).toString("base64")
    const body = JSON.stringify({ service: name, bundle, domains: [`${name}.site.test`] })
    const deployed = await request(`${cluster.nodes[0]?.http}/system/functions`, { method: "POST", headers, body })
    assert.equal(deployed.status, 200, deployed.body)
    return JSON.parse(deployed.body)
  }

  /** Waits for a text in a function's log, which is read as newline-delimited JSON. */
  const expectLogged = async (name: string, expected: string | RegExp): Promise<void> => {
    const read = async (): Promise<string> => (await server().call(`/system/logs?function=${name}`)).body
    await expect.poll(read, { interval: 200 }).toMatch(expected)
  }

  try {
    for (const node of cluster.nodes) ports.push((await portsOf(node)).tls)
    Fs.writeFileSync(files.chain, chain)
    Fs.writeFileSync(files.key, key)
    await server().json("/system/certificates", { chain, key })
    return {
      attempt,
      chain,
      cluster,
      deploy,
      deployCode,
      deploySingle,
      env,
      expectEverywhere,
      expectLogged,
      files,
      headers,
      run,
      target,
      visit,
      write
    }
  } catch (error) {
    await cluster.stop()
    throw error
  }
}
