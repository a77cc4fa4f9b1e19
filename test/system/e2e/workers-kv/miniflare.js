/** Prints the response of the bundled Worker on standard input. */
import { Miniflare } from "miniflare"
import { text } from "node:stream/consumers"

const miniflare = new Miniflare({
  script: await text(process.stdin),
  modules: true,
  compatibilityDate: "2026-07-01",
  kvNamespaces: ["KV"],
  host: "127.0.0.1",
  cf: false // Otherwise, it downloads sample data.
})
try {
  console.log(await (await miniflare.dispatchFetch("http://127.0.0.1/")).text())
} finally {
  await miniflare.dispose()
}
