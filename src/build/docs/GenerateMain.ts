/** Updates the generated parts of the manual: `npm run docs`. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import process from "node:process"
import * as FunctionJsonDocs from "./FunctionJsonDocs.ts"
import { render } from "./Generated.ts"
import { pages, read, root } from "./Repository.ts"

for (const page of new Set([...pages, ...FunctionJsonDocs.files.keys()])) {
  const text = FunctionJsonDocs.files.get(page) ?? await render(read(page))
  if (text === read(page)) continue
  Fs.writeFileSync(Path.join(root, page), text)
  process.stdout.write(`updated ${page}\n`)
}
