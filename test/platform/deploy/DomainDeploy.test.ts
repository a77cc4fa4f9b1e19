import { expect, it } from "@effect/vitest"
import * as ProjectWorld from "../projects/ProjectWorld.ts"

it("detaches a domain that has left the file at a direct deploy, and not at a canary", () => {
  const world = ProjectWorld.make()
  const deploy = (code: string, domain: string, more: object = {}) =>
    world.deployAlone("api", code, { domains: [domain], declared: {}, ...more }).body
  deploy("one", "old.test")

  const canary = deploy("two", "new.test", { rollout: { shares: [10], byHand: true } })
  expect(canary).toMatchObject({ warnings: [expect.stringContaining("old.test stays attached")] })
  expect(canary).not.toHaveProperty("removed")
  expect(world.ask("b", "POST", "/system/functions/api/rollback", {}).status).toBe(200)
  expect(world.state()).toMatchObject({ api: "one", "old.test": "api" })

  expect(deploy("three", "new.test")).toMatchObject({ removed: ["old.test"] })
  expect(world.state()).toEqual({ api: "three", "new.test": "api" })
})
