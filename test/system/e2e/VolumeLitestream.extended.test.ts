/** Follows the manual's recipe for Litestream, and recovers an app's rows from a real S3 server after its node is gone. */
import { expect, it, onTestFinished } from "@effect/vitest"
import { execFile, execFileSync } from "node:child_process"
import { randomBytes } from "node:crypto"
import * as Fs from "node:fs"
import * as Path from "node:path"
import { DatabaseSync } from "node:sqlite"
import { setTimeout as sleep } from "node:timers/promises"
import { promisify } from "node:util"
import * as Project from "../../bundler/Project.ts"
import * as Ledger from "./Ledger.ts"
import { LocalCluster, shoal } from "./LocalCluster.ts"
import * as S3Server from "./S3Server.ts"

/** The sync interval of one second, and as much again for the upload on a busy machine. */
const windowMs = 2000

it("loses only the last writes, through a deploy and a snapshot", async () => {
  const key = { SHOAL_KEY: randomBytes(32).toString("base64") }
  const headers = { authorization: `Bearer ${(await shoal(["key", "token"], { env: key })).stdout.trim()}` }
  const cluster = await LocalCluster.start(1, { env: key, headers, args: ["--isolation=required"] })
  const [node, project] = [cluster.node("n1"), Path.join(cluster.folder, "ledger")]
  const s3 = await S3Server.start(Path.join(cluster.folder, "s3"), "backups", "seaweedfs")
  const writer = new Ledger.Writer(() => [`${node.http}/function/ledger`])
  onTestFinished(() => writer.stop().then(s3.stop).then(() => cluster.stop()))
  const run = async (args: ReadonlyArray<string>, input = "") => {
    const { code, stderr } = await shoal(args, { input, env: { ...key, SHOAL_SERVER: node.http } })
    expect(code, stderr).toBe(0)
    return stderr
  }
  const variables = {
    AWS_ACCESS_KEY_ID: S3Server.credentials.accessKeyId,
    AWS_SECRET_ACCESS_KEY: S3Server.credentials.secretAccessKey,
    AWS_EC2_METADATA_DISABLED: "true"
  }
  const files = (label: string) => ({
    ...Ledger.project(label),
    "litestream.yml": `dbs:
  - path: data/app.db
    replica: { url: "s3://backups/shop", endpoint: "${s3.endpoint}", region: us-east-1 }`,
    "function.json": JSON.stringify({
      volumes: ["data"],
      processes: {
        litestream: { command: "flock -F data/litestream.lock ./litestream replicate -config litestream.yml" }
      }
    })
  })
  Project.write(project, files("v1"))
  Fs.copyFileSync(execFileSync("which", ["litestream"], { encoding: "utf8" }).trim(), `${project}/litestream`)
  for (const [name, value] of Object.entries(variables)) await run(["secret", "set", name], value)
  const deploy = [
    "deploy",
    project,
    "--name=ledger",
    "--memory=256",
    ...Object.keys(variables).map((_) => `--secret=${_}`)
  ]
  await run(deploy)
  writer.start()
  await writer.verify()
  Project.write(project, files("v2"))
  await run(deploy)
  expect(await run(["volume", "snapshot", "ledger"])).not.toContain("not atomic")
  expect(await writer.verify()).toEqual([])

  const acknowledged = new Set(writer.acknowledged)
  await sleep(windowMs)
  s3.state.isFailing = ({ method }) => method !== "GET" && method !== "HEAD"
  node.kill("SIGKILL")
  await promisify(execFile)("./litestream", ["restore", "-config", "litestream.yml", "data/app.db"], {
    cwd: project,
    env: variables
  })
  using database = new DatabaseSync(`${project}/data/app.db`)
  const restored = new Set(database.prepare("select id from rows").all().map(({ id }) => id))
  expect([...acknowledged.difference(restored)]).toEqual([])
})
