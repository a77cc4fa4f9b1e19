/** Compares a static site with `express.static`, for files served from memory and from disk. */
import { spawn } from "node:child_process"
import { randomBytes } from "node:crypto"
import { once } from "node:events"
import * as Fs from "node:fs"
import * as Path from "node:path"
import process from "node:process"
import { deploySite } from "../../system/e2e/StaticSite.ts"
import * as Corpus from "../../system/packages/Corpus.ts"
import type { Row } from "../Row.ts"
import { type Benchmark, compare, startCluster } from "./Comparison.ts"

const host = "site.test"
const kibibytes = { "index.html": 2, "app.css": 100, "photo.jpg": 2048 }
const server = `const express = require("express")
const server = express().use(express.static(process.argv[1]))
  .listen(0, "127.0.0.1", () => process.stdout.write(String(server.address().port)))`

export const run: Benchmark = async (settings) => {
  const packages = Path.dirname(Corpus.modules())
  const cluster = await startCluster()
  const site = Path.join(cluster.folder, "site")
  const express = spawn(process.execPath, ["--input-type=commonjs", "-e", server, site], {
    cwd: packages,
    env: { NODE_ENV: "production" },
    stdio: ["ignore", "pipe", "inherit"]
  })
  try {
    const [port] = await once(express.stdout, "data", { signal: AbortSignal.timeout(30_000) })
    Fs.mkdirSync(site)
    const files = Object.entries(kibibytes).map(([file, size]) =>
      [file, randomBytes(size * 512).toString("hex")] as const
    )
    for (const [file, text] of files) Fs.writeFileSync(Path.join(site, file), text)
    await deploySite(cluster.node("n1"), Object.fromEntries(files), { domains: [host] })
    const { http } = cluster.node("n1")
    const rows: Array<Row> = []
    for (const [file, size] of Object.entries(kibibytes)) {
      const control = { name: "express.static", url: `http://127.0.0.1:${port}/${file}`, host }
      rows.push(await compare({ name: `static file, ${size} KiB`, url: `${http}/${file}`, host }, control, settings))
    }
    return rows
  } finally {
    express.kill()
    await cluster.stop()
  }
}
