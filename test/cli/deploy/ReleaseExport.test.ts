import { afterAll, expect, it } from "@effect/vitest"
import * as Projects from "./Projects.ts"

const projects = Projects.make()
afterAll(projects.close)

const handler = "export default () => new Response()"
const step = "export const release = async (env) => {}"
const bundle = (code: string, files: Projects.Files = {}) =>
  projects.bundle(projects.write({ "index.ts": `${code}\n${handler}`, "step.ts": step, ...files }))

it.each<[string, "runs" | "warns" | "ignores"]>([
  [step, "runs"],
  ["export async function release(env: Env) {}", "runs"],
  ["export const release = ({ DB }: Env) => DB", "runs"],
  [`export { release } from "./step.ts"`, "runs"],
  [`export * from "./step.ts"`, "warns"],
  ["export const release = (lock) => lock.close()", "warns"],
  ["export const release = ({ id }) => id", "warns"],
  ["export const release = () => {}", "warns"],
  [`export const release = "1.2.3"`, "ignores"],
  ["const release = (env) => {}", "ignores"]
])("judges `%s`", async (code, verdict) => {
  const { notices = [], options } = await bundle(code)
  expect(options.releaseExport).toEqual(verdict === "runs" ? { timeoutMs: 600_000 } : undefined)
  expect(notices.some((text) => text.includes("does not run the release export"))).toBe(verdict === "warns")
})

it("leaves the export to a release command, or to a route that calls it", async () => {
  for (
    const settings of [{ release: "node step.ts" }, { routes: [{ path: "/", file: "index.ts", export: "release" }] }]
  ) {
    expect((await bundle(step, { "function.json": settings })).options.releaseExport).toBeUndefined()
  }
})

it("refuses two steps, and suggests the export in place of a command in a group", async () => {
  const routes = [{ path: "/a", file: "index.ts" }, { path: "/b", file: "step.ts" }]
  expect(await Projects.failure(bundle(step, { "function.json": { routes } }))).toContain("keep only one")
  expect(await Projects.failure(bundle("", { "function.json": { group: "app", release: "true" } })))
    .toContain("export const release")
})
