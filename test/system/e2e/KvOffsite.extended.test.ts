/** Destroys a cluster while functions write to its key-value store, and rebuilds it from a real S3 server. */
import { afterAll, expect, it } from "@effect/vitest"
import * as Fs from "node:fs"
import { tmpdir } from "node:os"
import * as Path from "node:path"
import * as Leftovers from "../../tools/Leftovers.ts"
import * as S3Server from "./S3Server.ts"
import * as Site from "./Site.ts"

const epoch = 4_000_000_000
const handler = `export default {
  async fetch(request, env) {
    const [, binding, writer, n] = new URL(request.url).pathname.split("/")
    if (n === undefined) return new Response(await env[binding].get(writer + "/0"))
    await env[binding].put(writer + "/" + n, "value " + n, { metadata: { n }, expiration: ${epoch} + Number(n) })
    return new Response()
  }
}`

const folder = Fs.mkdtempSync(Path.join(tmpdir(), "shoal-kv-offsite-"))
const passphrase = Path.join(folder, "passphrase")
let s3: Awaited<ReturnType<typeof S3Server.start>>
let site: Site.Site

const withBucket = async (...args: ReadonlyArray<string>): Promise<void> => {
  const env = {
    ...site.env,
    AWS_ENDPOINT_URL: s3.endpoint,
    AWS_ACCESS_KEY_ID: S3Server.credentials.accessKeyId,
    AWS_SECRET_ACCESS_KEY: S3Server.credentials.secretAccessKey,
    AWS_SESSION_TOKEN: ""
  }
  const { code, stderr } = await site.attempt([...args, "s3://backups/shop", `--passphrase-file=${passphrase}`], {
    env
  })
  expect(code, stderr).toBe(0)
}

afterAll(async () => {
  await Promise.all([site?.cluster.stop(), s3?.stop()])
  await Leftovers.sweep(folder)
})

it("restores every key that was acknowledged before the last backup, with its metadata and lifetime", async () => {
  Fs.writeFileSync(passphrase, "correct horse battery")
  s3 = await S3Server.start(Path.join(folder, "s3"), "backups", "minio")
  site = await Site.start(3)
  await site.deploy("shop", { "index.js": handler }, "--kv=OWN", "--kv=ALL=all")
  const writers = site.cluster.nodes.flatMap((node) =>
    Object.entries({ OWN: "shop/OWN", ALL: "all" }).map(([binding, namespace]) => ({
      node,
      binding,
      namespace,
      count: 0
    }))
  )
  const writing = Promise.allSettled(writers.map(async (writer) => {
    const { binding, node } = writer
    while (node.exit === undefined) {
      if ((await node.call(`/function/shop/${binding}/${node.name}/${writer.count}`)).status === 200) writer.count++
    }
  }))
  const awaitWrites = async (): Promise<void> => {
    const goals = writers.map(({ count }) => count + 50)
    await expect.poll(() => writers.every(({ count }, i) => count >= (goals[i] ?? 0))).toBe(true)
  }
  await withBucket("offsite", "enable", "--schedule=0 0 1 1 *")
  await awaitWrites()
  const acknowledged = writers.map((writer) => ({ ...writer }))
  await site.run("offsite", "run")
  await awaitWrites()
  for (const node of site.cluster.nodes) node.kill("SIGKILL")
  await Promise.all([writing, site.cluster.stop()])

  site = await Site.start(2)
  await withBucket("restore")
  await site.expectEverywhere("shop", "/OWN/n3", "value 0")
  for (const { count, namespace, node } of acknowledged) {
    const all: Array<{ key: string; expiration: number }> = JSON.parse(await site.run("kv", "export", namespace, "-"))
    const own = all.filter(({ key }) => key.startsWith(node.name)).sort((a, b) => a.expiration - b.expiration)
    expect(own.length).toBeGreaterThanOrEqual(count)
    // Each writer works in order, so a consistent snapshot has no holes.
    expect(own).toMatchObject(own.map((_, n) => ({
      key: `${node.name}/${n}`,
      value: `value ${n}`,
      metadata: { n: `${n}` },
      expiration: epoch + n
    })))
  }
})
