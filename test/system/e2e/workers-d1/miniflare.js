/** Prints the response of the bundled Worker on standard input. */
import { convertV4MiniflareOptions, Miniflare } from "miniflare"
import { text } from "node:stream/consumers"

const options = convertV4MiniflareOptions({
  script: await text(process.stdin),
  modules: true,
  compatibilityDate: "2026-12-01",
  d1Databases: ["DB"],
  host: "127.0.0.1",
  cf: false, // Otherwise, it downloads sample data.
  handleStructuredLogs: () => {} // Many of the calls fail on purpose.
})
const miniflare = new Miniflare({ ...options, telemetry: { enabled: false } })
try {
  console.log(await (await miniflare.dispatchFetch("http://127.0.0.1/")).text())
} finally {
  await miniflare.dispose()
}
