/** Starts a node that serves one function over HTTPS, on ports that stay the same when the node is replaced. */
import { randomBytes } from "node:crypto"
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as TestCertificates from "../../platform/certificates/TestCertificates.ts"
import { LocalCluster, request, shoal, type StartOptions, waitUntil } from "./LocalCluster.ts"

export const host = "shop.test"

const run = async (args: ReadonlyArray<string>, env: Record<string, string>): Promise<string> => {
  const { code, stderr, stdout } = await shoal(args, { env })
  if (code !== 0) throw new Error(`shoal ${args.join(" ")}: ${stderr}`)
  return stdout.trim()
}

/** `source` is the function's code. The caller must stop the cluster. */
export const start = async (source: string, { args = [], ...options }: StartOptions = {}) => {
  const env = { SHOAL_KEY: randomBytes(32).toString("base64") }
  const headers = { authorization: `Bearer ${await run(["key", "token"], env)}` }
  const listeners = ["--public=127.0.0.1:0", "--public-tls=127.0.0.1:0"]
  const cluster = await LocalCluster.start(1, { ...options, args: [...listeners, ...args], env, headers })
  try {
    const node = cluster.node("n1")
    const ready = JSON.parse(
      await waitUntil("the node to be ready", () => /\{"event":"ready".*/.exec(node.stdout)?.[0])
    )
    const { chain, key } = TestCertificates.create([host])
    const files = { chain: Path.join(cluster.folder, "chain.pem"), key: Path.join(cluster.folder, "key.pem") }
    Fs.writeFileSync(files.chain, chain)
    Fs.writeFileSync(files.key, key)
    await run(["cert", "add", files.chain, files.key, "--server", node.http], env)
    const body = JSON.stringify({ service: "shop", bundle: Buffer.from(source).toString("base64"), domains: [host] })
    const deploy = async () => {
      const deployed = await request(`${node.http}/system/functions`, { method: "POST", headers, body })
      if (deployed.status !== 200) throw new Error(deployed.body)
      return JSON.parse(deployed.body)
    }
    await deploy()
    const portOf = (address: string): number => Number(address.split(":")[1])
    const ports = { port: portOf(ready.public), tlsPort: portOf(ready.publicTls) }
    return { cluster, node, headers, chain, files, deploy, ...ports }
  } catch (error) {
    await cluster.stop()
    throw error
  }
}
