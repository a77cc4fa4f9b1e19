/** Updates the generated sections of the manual: `npm run docs`. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import process from "node:process"
import { render } from "./Generated.ts"
import { pages, read, root } from "./Repository.ts"

for (const page of pages) {
  const text = await render(read(page))
  if (text === read(page)) continue
  Fs.writeFileSync(Path.join(root, page), text)
  process.stdout.write(`updated ${page}\n`)
}
