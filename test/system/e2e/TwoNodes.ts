/** Starts two nodes with a cluster key and public listeners. Each function has a single instance, so a call is either
 * local or forwarded depending on the node that receives it. The instance runs on `n1`, the older node. */
import { randomBytes } from "node:crypto"
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as TestCertificates from "../../platform/certificates/TestCertificates.ts"
import { LocalCluster, type Node, shoal, type StartOptions, waitUntil } from "./LocalCluster.ts"

export interface Ports {
  readonly plain: number
  readonly tls: number
}

/** The public ports of the node that runs a function, and those of the other node. */
export type Routes = Readonly<Record<"local" | "forwarded", Ports>>

const portsOf = async (node: Node): Promise<Ports> => {
  const ready = JSON.parse(await waitUntil("the node to be ready", () => /\{"event":"ready".*/.exec(node.stdout)?.[0]))
  return { plain: Number(ready.public.split(":")[1]), tls: Number(ready.publicTls.split(":")[1]) }
}

/** Each of `names` is served at `NAME.test`, and over HTTPS at `tls.NAME.test`. The caller must stop the cluster. */
export const start = async (names: ReadonlyArray<string>, options: StartOptions = {}) => {
  const env = { ...options.env, SHOAL_KEY: randomBytes(32).toString("base64") }
  const run = async (...args: ReadonlyArray<string>): Promise<string> => {
    const { code, stderr, stdout } = await shoal(args, { ...options, env })
    if (code !== 0) throw new Error(`shoal ${args.join(" ")}: ${stderr}`)
    return stdout.trim()
  }
  const headers = { authorization: `Bearer ${await run("key", "token")}` }
  const args = ["--public=127.0.0.1:0", "--public-tls=127.0.0.1:0"]
  const cluster = await LocalCluster.start(2, { ...options, args, env, headers })
  const [first, second] = [cluster.node("n1"), cluster.node("n2")]
  const files = { chain: Path.join(cluster.folder, "chain.pem"), key: Path.join(cluster.folder, "key.pem") }
  const deploy = async (name: string, path: string, flags: ReadonlyArray<string> = []): Promise<Routes> => {
    const domains = [`--domain=${name}.test`, `--domain=tls.${name}.test`]
    await run("deploy", path, `--name=${name}`, ...domains, "--single-instance", ...flags, "--server", first.http)
    const { body, headers, status } = await first.call(`/function/${name}`)
    if (status !== 200) throw new Error(`${name} responded with ${status}: ${body}`)
    await waitUntil(`${name} to reach n2`, async () => (await second.call(`/function/${name}`)).status === 200)
    const [local, forwarded] = headers["x-shoal-node"] === first.name ? [first, second] : [second, first]
    return { local: await portsOf(local), forwarded: await portsOf(forwarded) }
  }
  try {
    const { chain, key } = TestCertificates.create(names.map((name) => `tls.${name}.test`))
    Fs.writeFileSync(files.chain, chain)
    Fs.writeFileSync(files.key, key)
    await run("cert", "add", files.chain, files.key, "--server", first.http)
    return { cluster, deploy, env, files }
  } catch (error) {
    await cluster.stop()
    throw error
  }
}
