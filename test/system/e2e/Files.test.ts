/** Tests function assets on real nodes. */
import { assert, describe, it } from "@effect/vitest"
import * as Fs from "node:fs"
import * as Path from "node:path"
import { LocalCluster, shoal, waitUntil } from "./LocalCluster.ts"

describe("a function with assets", () => {
  it("runs on another node after the original dies, including after a restart", async () => {
    const cluster = await LocalCluster.start(2)
    try {
      const folder = Path.join(cluster.folder, "site")
      Fs.mkdirSync(Path.join(folder, "pages"), { recursive: true })
      Fs.writeFileSync(
        Path.join(folder, "index.ts"),
        `import { readFileSync } from "node:fs"
export default (request: Request) => {
  const { pathname } = new URL(request.url)
  return new Response(readFileSync(new URL("./pages" + pathname, import.meta.url)))
}
`
      )
      const page = Buffer.alloc(5_000_000, "page ")
      Fs.writeFileSync(Path.join(folder, "pages/large.html"), page)
      const { code, stderr, stdout } = await shoal(["deploy", folder, "--server", cluster.node("n1").http])
      assert.strictEqual(code, 0, stderr)
      assert.match(stdout, /^deployed site \(.* files totaling 5\.0 MB, .* uploaded\)/)
      cluster.node("n1").kill("SIGKILL")
      const ask = async () => {
        const answer = await cluster.node("n2").call("/function/site/large.html")
        return answer.status === 200 && answer.body
      }
      assert.strictEqual(await waitUntil("n2 answers alone", ask), page.toString())
      const second = cluster.node("n2")
      second.kill("SIGTERM")
      await waitUntil("n2 has left", async () => !second.alive)
      await cluster.again(second)
      assert.strictEqual(await waitUntil("n2 answers again", ask), page.toString())
    } finally {
      await cluster.stop()
    }
  })
})
