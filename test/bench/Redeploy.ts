/** Measures the bytes that `shoal deploy` sends for a 100 MB app with 8,000 files after a one-line change.
 *
 * The control is the app's first deploy. A relay between the CLI and the node counts the bytes. */
import { randomBytes } from "node:crypto"
import { once } from "node:events"
import * as Fs from "node:fs"
import * as Net from "node:net"
import * as Path from "node:path"
import * as Project from "../bundler/Project.ts"
import { LocalCluster, shoal } from "../system/e2e/LocalCluster.ts"
import { type Row, row } from "./Row.ts"

const script = (bytes: number): string => randomBytes(bytes / 2).toString("hex").replace(/.{100}/g, "// $&\n")

const many = (count: number, make: (at: number) => readonly [string, string | Uint8Array]) =>
  Object.fromEntries(Array.from({ length: count }, (_, at) => make(at)))

/** The layout of a Nitro build. */
const app = () => ({
  "nitro.json": "{}",
  "server/index.mjs": `import { createServer } from "node:http"
createServer((_, response) => response.end()).listen(process.env.PORT)\n`,
  "server/chunks/app.mjs": script(8_000_000),
  ...many(1000, (at) => [`server/routes/${at}.mjs`, script(8000)]),
  ...many(6900, (at) => [`server/node_modules/package-${at % 300}/lib/module-${at}.js`, script(6000)]),
  ...many(100, (at) => [`public/images/${at}.jpg`, randomBytes(410_000)])
})

export const run = async (progress: (line: string) => void): Promise<ReadonlyArray<Row>> => {
  const cluster = await LocalCluster.start(1)
  let sent = 0
  const relay = Net.createServer((client) => {
    const node = Net.connect(Number(new URL(cluster.node("n1").http).port), "127.0.0.1")
    for (const socket of [client, node]) socket.on("error", () => socket.destroy())
    client.on("data", (chunk) => sent += chunk.length).pipe(node)
    node.pipe(client)
  })
  try {
    await once(relay.listen(0, "127.0.0.1"), "listening")
    const folder = Path.join(cluster.folder, "app")
    const deploy = async (): Promise<number> => {
      sent = 0
      const { port } = relay.address() as Net.AddressInfo
      const { code, stderr, stdout } = await shoal(["deploy", folder, "--server", `127.0.0.1:${port}`])
      if (code !== 0) throw new Error(stderr)
      progress(`${stdout.split("\n")[0]}; counted ${sent} bytes`)
      return sent / 1e6
    }
    Project.write(folder, app())
    const control = { name: "first deploy", p50: await deploy() }
    const samples: Array<number> = []
    for (const path of ["server/index.mjs", "server/routes/500.mjs", "server/chunks/app.mjs"]) {
      const lines = Fs.readFileSync(Path.join(folder, path), "utf8").split("\n")
      Fs.writeFileSync(Path.join(folder, path), lines.toSpliced(lines.length >> 1, 0, "// changed").join("\n"))
      samples.push(await deploy())
    }
    return [row("redeploy.uploaded", "MB", samples, control)]
  } finally {
    relay.close()
    await cluster.stop()
  }
}
