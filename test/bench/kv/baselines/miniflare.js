/** Serves the handler on Miniflare, with its KV on disk: `miniflare.js PORT DIRECTORY`. */
import { Miniflare } from "miniflare"
import * as Fs from "node:fs"
import process from "node:process"

const [port, directory] = process.argv.slice(2)

await new Miniflare({
  script: Fs.readFileSync(new URL("handler.js", import.meta.url), "utf8"),
  modules: true,
  compatibilityDate: "2026-07-01",
  kvNamespaces: ["KV"],
  kvPersist: directory,
  host: "127.0.0.1",
  port: Number(port),
  cf: false // Otherwise, it downloads sample data.
}).ready
