/** Deploys a small static site named `site` through the admin API. */
import { hash } from "node:crypto"
import * as AssetIndex from "../../../src/contract/AssetIndex.ts"
import { type Node } from "./LocalCluster.ts"

export const deploySite = async (node: Node, files: Readonly<Record<string, string>>, more: object): Promise<void> => {
  const send = async (method: string, path: string, body: string) => {
    const response = await node.call(path, { method, body })
    if (response.status !== 200) throw new Error(`${method} ${path} failed: ${response.body}`)
  }
  const texts = Object.values(files)
  for (const text of texts) await send("PUT", `/system/files/${hash("sha256", text)}`, text)
  const index = AssetIndex.encode({
    entry: "index.html",
    parts: texts.map((text) => ({ digest: hash("sha256", text), size: Buffer.byteLength(text) })),
    files: Object.entries(files).map(([path, text], part) => ({ path, slices: [[part, 0, Buffer.byteLength(text)]] }))
  })
  const bundle = Buffer.from(index).toString("base64")
  await send(
    "POST",
    "/system/functions",
    JSON.stringify({ service: "site", bundle, options: { static: { spa: true } }, ...more })
  )
}
