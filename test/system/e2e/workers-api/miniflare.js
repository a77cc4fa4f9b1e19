/** Serves the bundled Worker on workerd, prints its URL, and stops when standard input closes. */
import { Miniflare } from "miniflare"
import { readFileSync } from "node:fs"
import { text } from "node:stream/consumers"

const [file, variables] = process.argv.slice(2)
const miniflare = new Miniflare({
  script: readFileSync(file, "utf8"),
  modules: true,
  compatibilityDate: "2026-07-01",
  compatibilityFlags: ["nodejs_compat"],
  bindings: JSON.parse(variables),
  kvNamespaces: ["KV"],
  host: "127.0.0.1",
  cf: false // Otherwise, it downloads sample data.
})
console.log(String(await miniflare.ready))
await text(process.stdin)
await miniflare.dispose()
