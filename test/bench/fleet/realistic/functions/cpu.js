import { pbkdf2Sync } from "node:crypto"
import { gunzipSync, gzipSync } from "node:zlib"
import { serve } from "./shared.js"

export default serve((id) => {
  const rows = Array.from({ length: 5000 }, (_, row) => ({ row, item: `item ${id}` }))
  const report = gzipSync(JSON.stringify(rows))
  pbkdf2Sync(report, "salt", 50_000, 32, "sha256")
  return JSON.parse(gunzipSync(report)).at(-1).item
})
