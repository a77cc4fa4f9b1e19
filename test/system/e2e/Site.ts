/** A cluster with a key and public listeners, driven only by the CLI and by visitors who use HTTPS. */
import { randomBytes } from "node:crypto"
import { once } from "node:events"
import * as Fs from "node:fs"
import type { IncomingMessage } from "node:http"
import * as Https from "node:https"
import * as Path from "node:path"
import { text } from "node:stream/consumers"
import { expect } from "vitest"
import * as Project from "../../platform/bundler/Project.ts"
import * as TestCertificates from "../../platform/certificates/TestCertificates.ts"
import { type Answer, LocalCluster, shoal, type StartOptions, waitUntil } from "./LocalCluster.ts"

export type Site = Awaited<ReturnType<typeof start>>

/** Starts the nodes, with a certificate for `*.site.test`. The caller must stop the cluster. */
export const start = async (size: number, { args = [], ...options }: StartOptions = {}) => {
  const env = { SHOAL_KEY: randomBytes(32).toString("base64") }
  const headers = { authorization: `Bearer ${(await shoal(["key", "token"], { env })).stdout.trim()}` }
  const listeners = ["--public=127.0.0.1:0", "--public-tls=127.0.0.1:0"]
  const cluster = await LocalCluster.start(size, { ...options, args: [...listeners, ...args], env, headers })
  const { chain, key } = TestCertificates.create(["*.site.test"])
  const ports: Array<number> = []

  /** Runs the CLI against `n2`, whatever its exit code. */
  const attempt = (args: ReadonlyArray<string>, options: Parameters<typeof shoal>[1] = {}) =>
    shoal(args, { ...options, env: { SHOAL_SERVER: cluster.node("n2").http, ...options.env ?? env } })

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

  try {
    for (const node of cluster.nodes) {
      const ready = await waitUntil("the node to be ready", () => /\{"event":"ready".*/.exec(node.stdout)?.[0])
      ports.push(Number(JSON.parse(ready).publicTls.split(":")[1]))
    }
    const files = Object.entries({ chain, key }).map(([name, pem]) => {
      Fs.writeFileSync(Path.join(cluster.folder, `${name}.pem`), pem)
      return Path.join(cluster.folder, `${name}.pem`)
    })
    await run("cert", "add", ...files)
    return { attempt, cluster, deploy, env, expectEverywhere, run, target, visit, write }
  } catch (error) {
    await cluster.stop()
    throw error
  }
}
