import * as Effect from "effect/Effect"
import { afterAll, describe, expect, it } from "vitest"
import * as Bundler from "../../../src/bundler/Bundler.ts"
import type { Bundle } from "../../../src/cli/deploy/DeployBundle.ts"
import * as EntryFallback from "../../../src/cli/deploy/EntryFallback.ts"
import { toJson } from "../../../src/cli/Failure.ts"
import { Session } from "../../../src/cli/Session.ts"
import { answering } from "../fixtures/Answering.ts"
import * as Sessions from "../fixtures/Sessions.ts"
import * as Projects from "./Projects.ts"

const projects = Projects.make()
afterAll(projects.close)

let live: object = {}
const node = answering(() => ({ body: live }))

const server = `require("node:http").createServer((_, response) => response.end()).listen(process.env.PORT)`
const files = { "package.json": { scripts: { start: "sh dev.sh" } }, "index.js": server, "dev.sh": "node index.js" }

/** Returns the command that a redeploy would run, or its error. */
const redeploy = async (start: object, more = {}) => {
  live = start
  const bundle: Bundle = await projects.bundle(projects.write({ ...files, ...more }))
  return EntryFallback.choose(new URL(node.url), bundle).pipe(
    Effect.match({ onSuccess: ({ command }) => command, onFailure: toJson }),
    Effect.provideService(Session, { ...Sessions.make().session, loadBundler: Effect.succeed(Bundler) }),
    Effect.runPromise
  )
}

describe("A redeploy of a project with a start script", () => {
  it("stops if the live version ignored the script", async () => {
    expect(await redeploy({ start: "legacy" })).toMatchObject({
      reason: "not-bundled",
      remedy: expect.stringContaining("--start-script")
    })
  })

  it("keeps the entry file that function.json names", async () => {
    expect(await redeploy({ start: "legacy" }, { "function.json": { main: "index.js" } })).toBe("node index.js")
  })

  it.each([{ start: "script" }, { start: "other" }, { start: "legacy", isHandler: true }])(
    "runs the script in place of %j",
    async (start) => expect(await redeploy(start)).toBe("sh dev.sh")
  )
})
