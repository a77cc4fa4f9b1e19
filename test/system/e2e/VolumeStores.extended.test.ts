/** Takes snapshots of six embedded stores under writes, and opens each with the store's own program. It needs npm, Go and
 * Redis. `SHOAL_STORES_CACHE` names a directory that keeps the installed programs. */
import { afterAll, beforeAll, expect, it } from "@effect/vitest"
import { execFile } from "node:child_process"
import { randomBytes } from "node:crypto"
import * as Fs from "node:fs"
import * as Path from "node:path"
import { promisify } from "node:util"
import * as Project from "../../bundler/Project.ts"
import * as Tokens from "../../tools/Tokens.ts"
import { adminHeaders, LocalCluster, type Node, shoal } from "./LocalCluster.ts"
import * as Stores from "./stores/Stores.ts"

const env = { SHOAL_KEY: randomBytes(32).toString("base64") }
const rounds = 20
const sh = async (cwd: string, command: string) => (await promisify(execFile)("sh", ["-ec", command], { cwd })).stdout

let cluster: LocalCluster
let node: Node
let project = ""

const run = async (...args: ReadonlyArray<string>) => {
  const { code, stderr, stdout } = await shoal(args, { env: { ...env, SHOAL_SERVER: node.http } })
  expect(code, stdout + stderr).toBe(0)
}

beforeAll(async () => {
  const headers = adminHeaders(env.SHOAL_KEY)
  cluster = await LocalCluster.start(1, { env, headers, args: ["--isolation=required"] })
  node = cluster.node("n1")
  project = process.env["SHOAL_STORES_CACHE"] ?? Path.join(cluster.folder, "project")
  if (Fs.existsSync(Path.join(project, "bolt"))) return
  Project.write(project, {
    "package.json": JSON.stringify({ scripts: { start: "node app.js" } }),
    "go/main.go": Stores.bolt
  })
  await sh(project, `npm install --ignore-scripts --no-audit ${Stores.packages.join(" ")}`)
  await sh(project, "cd go; go mod init bolt; go get go.etcd.io/bbolt@v1.3.7; CGO_ENABLED=0 go build -o ../bolt")
})

afterAll(() => cluster?.stop())

it.each(Stores.names)("restores every snapshot of %s", async (name) => {
  Project.write(project, { "app.js": Stores.appOf(name) })
  await run("deploy", project, `--name=${name}`, "--volume=data", "--memory=1024", "--startup-timeout=2m")
  const countRows = async () => Number((await node.call(`/function/${name}`)).body)
  const counts: Array<number> = []
  for (let round = 0; round < rounds; round++) {
    const [acknowledged, copy] = [await countRows(), Fs.mkdtempSync(Path.join(cluster.folder, "copy-"))]
    const { snapshot } = JSON.parse((await node.call(`/system/volumes/${name}/snapshot`, { method: "POST" })).body)
    expect(snapshot).toMatchObject({ isAtomic: true })
    const exported = await Tokens.fetch(`${node.http}/system/volumes/${name}/export?snapshot=${snapshot.id}`, {
      headers: node.headers
    })
    await Fs.promises.writeFile(Path.join(copy, "copy.tar"), await exported.bytes())
    counts.push(Number(await sh(copy, `tar xf copy.tar; ${process.execPath} ${project}/app.js check`)))
    expect(counts.at(-1)).toBeGreaterThanOrEqual(acknowledged)
    Fs.rmSync(copy, { recursive: true })
  }
  expect(new Set(counts).size).toBe(rounds)
  await run("volume", "restore", name)
  expect(await countRows()).toBeGreaterThanOrEqual(counts.at(-1) ?? Infinity)
  await run("remove", name)
})
