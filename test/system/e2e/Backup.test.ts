/** Backup and restore through the command line, between real clusters. */
import { assert, describe, it } from "@effect/vitest"
import { hash, randomBytes } from "node:crypto"
import * as Fs from "node:fs"
import * as Path from "node:path"
import { LocalCluster, type Node, shoal } from "./LocalCluster.ts"

interface Output {
  readonly reason?: string
  readonly missing?: ReadonlyArray<string>
  readonly functions?: ReadonlyArray<{ readonly name: string; readonly outcome: string }>
}

const run = async (node: Node, expected: number, ...args: ReadonlyArray<string>): Promise<Output> => {
  const { code, stderr, stdout } = await shoal([...args, "--json", "--server", node.http])
  assert.strictEqual(code, expected, stderr)
  return JSON.parse(stdout) as Output
}

const outcomes = ({ functions = [] }: Output): string => functions.map((row) => `${row.name} ${row.outcome}`).join(", ")
const codeOf = (text: string): string => `export default () => new Response("${text} " + process.env.TOKEN)`
const call = async (node: Node, path: string): Promise<string> => (await node.call(`/function/${path}`)).body

const deploy = async (node: Node, service: string, text: string, more: object = {}): Promise<string> => {
  const body = JSON.stringify({ service, bundle: btoa(codeOf(text)), env: { TOKEN: "secret" }, ...more })
  const response = await node.call("/system/functions", { method: "POST", body })
  assert.strictEqual(response.status, 200, response.body)
  return (JSON.parse(response.body) as { readonly version: string }).version
}

const withCluster = async (size: number, use: (cluster: LocalCluster) => Promise<void>): Promise<void> => {
  const cluster = await LocalCluster.start(size)
  await use(cluster).finally(() => cluster.stop())
}

describe("backup and restore", () => {
  it("restores into an empty cluster that then serves every function", () =>
    withCluster(2, async (source) => {
      const origin = source.node("n2")
      const file = Path.join(source.folder, "backup.tar")
      const site = Path.join(source.folder, "site")
      const page = randomBytes(2_500_000).toString("hex")
      Fs.mkdirSync(site)
      Fs.writeFileSync(Path.join(site, "page.html"), page)
      Fs.writeFileSync(
        Path.join(site, "index.ts"),
        `import { readFileSync } from "node:fs"
export default () => new Response(readFileSync(new URL("./page.html", import.meta.url)))`
      )
      await run(origin, 0, "deploy", site)
      const first = await deploy(origin, "api", "one")
      await deploy(origin, "api", "two")
      await deploy(origin, "api", "canary", { rollout: { shares: [50], byHand: true } })
      await run(origin, 0, "backup", file)
      assert.strictEqual(Fs.statSync(file).mode & 0o777, 0o600)
      for (const node of source.alive) node.kill("SIGKILL")

      await withCluster(3, async (target) => {
        const node = target.node("n3")
        Fs.writeFileSync(`${file}.cut`, Fs.readFileSync(file).subarray(0, 4_500_000))
        assert.strictEqual((await run(node, 1, "restore", `${file}.cut`)).reason, "truncated")
        assert.strictEqual((await run(node, 1, "restore", file, "api", "typo")).reason, "not-in-backup")
        assert.strictEqual(outcomes(await run(node, 0, "restore", file, "--dry-run")), "api restored, site restored")
        assert.deepStrictEqual(await node.json("/system/functions"), [])

        assert.strictEqual(outcomes(await run(node, 0, "restore", file)), "api restored, site restored")
        for (const each of target.alive) {
          assert.strictEqual(await call(each, "api"), "two secret")
          assert.isTrue(await call(each, "site") === page)
        }
        assert.strictEqual(await call(node, `api@${first}`), "one secret")
        assert.strictEqual(await call(node, "api:rollout"), "canary secret")
        assert.deepInclude(await node.json<object>("/system/functions/api/rollout"), { phase: "over" })

        await run(node, 0, "rollback", "api")
        await run(node, 0, "remove", "site")
        assert.strictEqual(outcomes(await run(node, 1, "restore", file)), "api conflict, site restored")
        assert.strictEqual(await call(node, "api"), "one secret")
        assert.isTrue(await call(node, "site") === page)
        assert.strictEqual(outcomes(await run(node, 0, "restore", file, "api", "--overwrite")), "api overwritten")
        assert.strictEqual(await call(node, "api"), "two secret")
      })
    }))

  it("reports code that no node has, and repairs it from an earlier backup", () =>
    withCluster(1, async (cluster) => {
      const node = cluster.node("n1")
      const [file, partial] = [Path.join(cluster.folder, "full.tar"), Path.join(cluster.folder, "partial.tar")]
      await deploy(node, "api", "one")
      const missing = [`api@${(await deploy(node, "api", "two")).slice(0, 12)}`]
      await run(node, 0, "backup", file)
      const lastBackup = async () =>
        Number(/^shoal_backup_last_timestamp_seconds\S* (.+)$/m.exec((await node.call("/metrics")).body)?.[1])
      const completedAt = await lastBackup()
      assert.closeTo(completedAt, Date.now() / 1000, 600)
      const bundle = Path.join(node.dataDir, "bundles", hash("sha256", codeOf("two")))
      Fs.rmSync(bundle)
      assert.deepInclude(await run(node, 1, "backup", file), { reason: "incomplete", missing })
      assert.deepStrictEqual(Fs.readdirSync(cluster.folder).filter((name) => name.includes(".tar")), ["full.tar"])
      assert.instanceOf(await node.call("/system/backup").catch((error: unknown) => error), Error)
      assert.deepInclude(await run(node, 0, "backup", partial, "--allow-missing"), { missing })
      assert.strictEqual(await lastBackup(), completedAt)

      assert.strictEqual(outcomes(await run(node, 0, "restore", file)), "api repaired")
      assert.strictEqual(Fs.readFileSync(bundle, "utf8"), codeOf("two"))

      await run(node, 0, "remove", "api")
      assert.deepInclude(await run(node, 1, "restore", partial), { reason: "incomplete", missing })
      assert.strictEqual(outcomes(await run(node, 0, "restore", partial, "--allow-missing")), "api restored")
      assert.strictEqual(await call(node, "api"), "one secret")
    }))
})
