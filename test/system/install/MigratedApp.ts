/** Runs `shoal init` on a Serverless project, and deploys the result and a static site. */
import * as Assert from "node:assert/strict"
import * as Fs from "node:fs"
import * as Path from "node:path"
import process from "node:process"
import { addressOf, text } from "./ExpressApp.ts"
import { Project } from "./Project.ts"

const files = {
  "api/package.json": `{ "name": "api", "type": "module" }`,
  "api/serverless.yml": `service: api
provider:
  name: aws
  runtime: nodejs22.x
  environment:
    TABLE: \${self:custom.tables.\${sls:stage}}
custom:
  tables: { dev: orders, prod: orders }
functions:
  table:
    handler: handler.main
    events:
      - httpApi: GET /table
`,
  "api/handler.js": `import * as path from "node:path"
export const main = async () => ({ statusCode: 200, body: path.join("tables", process.env.TABLE) })
`,
  "pages/index.html": "<script>fetch(`data/${location.hash}.json`)</script>",
  "pages/data/one.json": "1"
}

export const check = async (folder: string, bin: string): Promise<void> => {
  const nodeJs = process.execPath
  for (const [name, content] of Object.entries(files)) {
    Fs.mkdirSync(Path.dirname(Path.join(folder, name)), { recursive: true })
    Fs.writeFileSync(Path.join(folder, name), content)
  }
  const project = new Project(folder)
  const env = { HOME: Fs.mkdtempSync(Path.join(folder, "home-")) }
  await project.run(nodeJs, [bin, "init", "api"], env)
  const node = project.start(nodeJs, [bin, "up", "--name", "a", "--bind", "127.0.0.1:0", "--http", "127.0.0.1:0"], env)
  try {
    const server = await addressOf(node)
    await project.run(nodeJs, [bin, "deploy", "--server", server, "api", "pages"], env)
    Assert.equal(await text(`${server}/function/api/table`), "200 tables/orders")
    Assert.equal(await text(`${server}/function/pages/data/one.json`), "200 1")
  } finally {
    await node.stop()
  }
}
