/** Serves the project on Cloudflare's local engine, prints its URL, and stops when standard input closes. */
import { convertV4MiniflareOptions, Miniflare } from "miniflare"
import { readFileSync } from "node:fs"
import { text } from "node:stream/consumers"

const options = convertV4MiniflareOptions({
  name: "programs",
  script: readFileSync("project/index.js", "utf8"),
  modules: true,
  compatibilityDate: "2026-12-01",
  kvNamespaces: ["MARKS"],
  workflows: { FLOW: { name: "flow", className: "Flow" } },
  host: "127.0.0.1",
  cf: false, // Otherwise, it downloads sample data.
  handleStructuredLogs: () => {} // Many of the programs fail on purpose.
})
const miniflare = new Miniflare({ ...options, telemetry: { enabled: false } })
console.log(String(await miniflare.ready))
await text(process.stdin)
await miniflare.dispose()
