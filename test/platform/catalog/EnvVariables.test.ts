import { describe, expect, it } from "@effect/vitest"
import * as ProjectWorld from "../projects/ProjectWorld.ts"

describe.each(["function", "project"])("the rollback of a %s", (kind) => {
  const start = () => {
    const world = ProjectWorld.make()
    const check = ({ body, status }: { body: unknown; status: number }) => {
      expect(status, JSON.stringify(body)).toBe(200)
      return [world.state()["api"], world.variables("api")["KEY"]]
    }
    const isProject = kind === "project"
    return {
      deploy: (code: string, env: object = { KEY: "leaked" }) =>
        check(isProject ? world.deploy({ api: { code, env } }) : world.deployAlone("api", code, { env, declared: {} })),
      unset: () => check(world.setEnv("api", { KEY: undefined })),
      rollback: () => check(isProject ? world.rollback() : world.ask("b", "POST", "/system/functions/api/rollback", {}))
    }
  }

  it("restores the good code, and leaves a deployed variable unset", () => {
    const { deploy, rollback, unset } = start()
    for (const code of ["old", "good", "bad"]) deploy(code)
    unset()
    expect([rollback(), rollback()]).toEqual([["good", undefined], ["old", undefined]])
  })

  it("leaves it unset after a later deploy", () => {
    const { deploy, rollback, unset } = start()
    for (const code of ["good", "bad"]) deploy(code)
    unset()
    deploy("worse", {})
    expect([rollback(), rollback()]).toEqual([["bad", undefined], ["good", undefined]])
  })

  it("undoes a deploy that only removed a variable", () => {
    const { deploy, rollback } = start()
    for (const code of ["old", "good"]) deploy(code)
    deploy("good", {})
    expect(rollback()).toEqual(["good", "leaked"])
  })

  it("undoes a deploy that only set the variable again", () => {
    const { deploy, rollback, unset } = start()
    for (const code of ["old", "good"]) deploy(code)
    unset()
    expect([deploy("good"), rollback()]).toEqual([["good", "leaked"], ["good", undefined]])
  })
})
