/** Deploys an app to the process runtime through the admin API. */
import { createHash } from "node:crypto"
import * as AssetIndex from "../../../src/contract/AssetIndex.ts"
import * as Launch from "../../../src/contract/Launch.ts"
import type * as Manifest from "../../../src/contract/Manifest.ts"
import type { Answer, Node } from "./LocalCluster.ts"

export interface App {
  readonly name: string
  readonly launch: Launch.Launch
  readonly files?: Readonly<Record<string, string | Uint8Array>>
  readonly limits?: Manifest.PartialLimits
}

export const deploy = async (node: Node, app: App): Promise<Answer> => {
  const max = AssetIndex.maxPartBytes
  const contents = Object.entries({ ...app.files, [Launch.fileName]: JSON.stringify(app.launch) })
  let offset = 0
  const files = contents.map(([path, data]) => {
    const slices: Array<readonly [number, number, number]> = []
    for (const end = offset + Buffer.byteLength(data); offset < end;) {
      const length = Math.min(end - offset, max - offset % max)
      slices.push([Math.floor(offset / max), offset % max, length])
      offset += length
    }
    return { path, slices }
  })
  const bytes = Buffer.concat(contents.map(([, data]) => Buffer.from(data)))
  const parts = []
  for (let at = 0; at < bytes.length; at += max) {
    const body = bytes.subarray(at, at + max)
    const digest = createHash("sha256").update(body).digest("hex")
    await node.call(`/system/files/${digest}`, {
      method: "PUT",
      headers: { "content-type": "application/octet-stream" },
      body
    })
    parts.push({ digest, size: body.length })
  }
  const bundle = Buffer.from(AssetIndex.encode({ entry: Launch.fileName, parts, files })).toString("base64")
  const body = JSON.stringify({ service: app.name, bundle, limits: app.limits })
  return node.call("/system/functions", { method: "POST", headers: { "content-type": "application/json" }, body })
}
