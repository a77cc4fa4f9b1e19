/** The site in the going-live test: an Express app with a native add-on, and its visitors. */
import { hash, X509Certificate } from "node:crypto"
import { once } from "node:events"
import * as Fs from "node:fs"
import type { IncomingMessage } from "node:http"
import * as Https from "node:https"
import * as Path from "node:path"
import { text } from "node:stream/consumers"
import type { TLSSocket } from "node:tls"
import * as Installed from "../../tools/Installed.ts"
import { Browser } from "../browser/Browser.ts"
import * as Load from "../e2e/UpgradeLoad.ts"
import * as Corpus from "../packages/Corpus.ts"

export const host = "shop.example.com"

/** Less than the app's own limit, so that Shoal does not stop the app before the kernel does. */
export const leakMb = 420

const server = `import express from "express"
import { createRequire } from "node:module"
import { Readable } from "node:stream"
import work from "./work.mjs"

const addon = createRequire(import.meta.url)("./addon.node")
if (addon.ResolverFactory.name !== "ResolverFactory") throw new Error("the add-on did not load")
const leaked = []
express().get("/", (_, response) => response.sendFile(import.meta.dirname + "/index.html")).use(async (request, response) => {
  const { method, url } = request
  if (url === "/leak") while (leaked.length < ${leakMb}) leaked.push(Buffer.alloc(1 << 20, 1))
  const body = method === "POST" ? request : undefined
  const answer = await work(new Request("http://shop" + url, { method, body, duplex: "half" }))
  Readable.fromWeb(answer.body).pipe(response)
}).listen(process.env.PORT, "127.0.0.1")`

/** Replaces the contents of `folder` with the app, and returns the text of its home page. It also answers `Load`. */
export const write = (folder: string, greeting: string, minInstances: number): string => {
  const [addon = ""] = Fs.globSync(Path.join(Installed.root, "node_modules/@oxc-resolver/*-gnu/*.node"))
  const files = {
    "package.json": JSON.stringify({
      name: "shop",
      scripts: { start: "node server.mjs" },
      dependencies: { express: "5" }
    }),
    "function.json": JSON.stringify({ limits: { minInstances } }),
    "index.html": `${greeting} the shop`,
    "server.mjs": server,
    "work.mjs": Load.source,
    "addon.node": Fs.readFileSync(addon)
  }
  Fs.rmSync(folder, { recursive: true, force: true })
  Fs.mkdirSync(folder)
  for (const [name, content] of Object.entries(files)) Fs.writeFileSync(Path.join(folder, name), content)
  Corpus.addTo(folder, ["express"])
  return files["index.html"]
}

export interface Answer {
  readonly status: number | undefined
  readonly body: string
  /** The node that ran the call. */
  readonly node: string
  /** The digest of the certificate's public key. */
  readonly publicKey: string
}

/** Sends a request to the machine at `address`, and verifies its certificate against `ca`. */
export const request = async (address: string, ca: string, options: Https.RequestOptions = {}): Promise<Answer> => {
  const sent = Https.request({ host: address, headers: { host }, ca, agent: false, ...options }).end()
  const [response] = await once(sent, "response") as [IncomingMessage]
  const { publicKey } = new X509Certificate((response.socket as TLSSocket).getPeerCertificate().raw)
  return {
    status: response.statusCode,
    body: await text(response),
    node: String(response.headers["x-shoal-node"]),
    publicKey: hash("sha256", publicKey.export({ type: "spki", format: "der" }), "base64")
  }
}

/** Opens the site over plain HTTP in Chromium, which trusts only the certificate with `publicKey`. */
export const visit = async (publicKey: string, expected: string): Promise<unknown> => {
  await using browser = await Browser.start([
    "--host-resolver-rules=",
    "--no-proxy-server",
    `--ignore-certificate-errors-spki-list=${publicKey}`
  ])
  const page = await browser.page()
  await page.open(`http://${host}/`)
  await page.shows(expected)
  return await page.run(
    `({ url: location.href, protocol: performance.getEntriesByType("navigation")[0].nextHopProtocol })`
  )
}
