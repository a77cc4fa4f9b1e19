/** Creates, prepares and deploys the starter functions, with packages from their registries. */
import { afterAll, beforeAll, expect, it } from "@effect/vitest"
import { exec } from "node:child_process"
import { promisify } from "node:util"
import { read } from "../../../src/build/docs/Repository.ts"
import * as Templates from "../../../src/cli/init/Templates.ts"
import * as Site from "./Site.ts"

let site: Site.Site
beforeAll(async () => void (site = await Site.start(2, { args: ["--isolation=required"] })))
afterAll(() => site?.cluster.stop())

it.each(["python", "go"] as const)("runs the %s template", async (name) => {
  const cwd = `${site.cluster.folder}/${name}`
  const { setup = "" } = Templates.all[name]
  expect(await site.run("init", cwd, `--template=${name}`)).toContain(setup)
  expect(read("docs/reference/apps.md")).toContain(setup)
  await promisify(exec)(setup, { cwd })
  expect(await site.attempt(["deploy", cwd, `--domain=${name}.site.test`]))
    .toMatchObject({ code: 0, stderr: expect.not.stringContaining("warning") })
  await site.expectEverywhere(name, "/?name=Zo%C3%AB", "Hello, Zoë!\n")
})
