import { afterAll, expect, it } from "@effect/vitest"
import * as Projects from "./Projects.ts"

const projects = Projects.make()
afterAll(projects.close)

it.each([
  [{ environment: "staging" }, "200"],
  [{ environment: "staging", isLocal: true }, "200"],
  [{ environment: "listed", isLocal: true }, "200 DATABASE_URL=PROD"],
  [{ isLocal: true }, "200 DATABASE_URL=PROD"]
])("with %j, code that reads .env answers %j", async (flags, expected) => {
  const directory = projects.write({
    "package.json": { type: "module" },
    "function.json": { environments: { staging: {}, listed: { files: [".env"] } } },
    ".env": "DATABASE_URL=PROD",
    "index.js": `import { readFileSync } from "node:fs"
      export default () => new Response(readFileSync(new URL("./.env", import.meta.url), "utf8"))`
  })
  const { text } = await projects.start(directory, flags)
  expect(await text("/")).toBe(expected)
})
