/** Updates the generated parts of the manual: `npm run docs`. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import process from "node:process"
import * as AdminApi from "../../platform/api/AdminApi.ts"
import * as ApiReference from "./ApiReference.ts"
import * as FunctionJsonDocs from "./FunctionJsonDocs.ts"
import { render } from "./Generated.ts"
import { pages, read, root } from "./Repository.ts"

const files = new Map([
  ...FunctionJsonDocs.files,
  ...ApiReference.generate(),
  ["docs/openapi.json", `${JSON.stringify(AdminApi.document(), undefined, 2)}\n`]
])

for (const page of new Set([...pages, ...files.keys()])) {
  const path = Path.join(root, page)
  if (page.startsWith(`${ApiReference.directory}/`) && !files.has(page)) {
    Fs.rmSync(path)
    process.stdout.write(`removed ${page}\n`)
    continue
  }
  const text = files.get(page) ?? await render(read(page))
  if (Fs.existsSync(path) && text === read(page)) continue
  Fs.mkdirSync(Path.dirname(path), { recursive: true })
  Fs.writeFileSync(path, text)
  process.stdout.write(`updated ${page}\n`)
}
