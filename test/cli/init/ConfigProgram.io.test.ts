import { afterAll, assert, describe, it } from "@effect/vitest"
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as Projects from "../deploy/Projects.ts"

const projects = Projects.make()
afterAll(projects.close)

describe("shoal init", () => {
  it.each(["module.exports =", "export default"])("translates a serverless.ts that ends in %s", async (statement) => {
    const { settings } = await projects.init(projects.write({
      "tsconfig.json": { compilerOptions: { paths: { "@functions/*": ["./src/*"] } } },
      "src/hello/handler.ts": "export const main = async () => ({ statusCode: 200 })",
      "src/hello/index.ts": `export default {
        handler: __dirname.split(process.cwd())[1].slice(1) + "/handler.main",
        events: [{ http: { method: "get", path: "hello" } }]
      }`,
      "serverless.ts": `import type { AWS } from "@serverless/typescript"
        import hello from "@functions/hello"
        console.log("loading")
        const environment = { MODE: process.env.MODE ?? "live", HOME_PATH: process.env.HOME }
        const settings: AWS = { provider: { name: "aws", environment }, functions: { hello } }
        ${statement} settings`
    }))
    assert.deepInclude(settings, {
      routes: [{ method: "GET", path: "/hello", file: "src/hello/handler.ts", export: "main" }],
      env: { MODE: "live" },
      secrets: ["HOME_PATH"]
    })
  })

  it("translates a vercel.ts", async () => {
    const { settings } = await projects.init(projects.write({
      "api/index.js": "export default (req, res) => res.end()",
      "vercel.ts": `export const config: object = { redirects: [{ source: "/old", destination: "/api" }] }`
    }))
    assert.deepStrictEqual(settings.redirects, ["/old /api 308!"])
  })

  it.each([
    [`require("fs").readFileSync(".env")`, "it uses files"],
    [`null.name`, "TypeError"],
    [`process.exit()`, "it exited"]
  ])("writes nothing if serverless.js runs %s", async (code, cause) => {
    const directory = projects.write({
      ".env": "",
      "serverless.js": `module.exports = { provider: ${code}, functions: {} }`
    })
    assert.include(await Projects.failure(projects.init(directory)), `serverless.js cannot be evaluated: ${cause}`)
    assert.isFalse(Fs.existsSync(Path.join(directory, "function.json")))
  })
})
