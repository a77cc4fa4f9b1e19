/** Interrupts a deploy with a prune, and a rollback, after each of their writes. Set SEED to try other timings. */
import { describe, expect, it } from "@effect/vitest"
import type * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import process from "node:process"
import type { Asked } from "../admin/AdminWorld.ts"
import * as ProjectWorld from "./ProjectWorld.ts"

type World = ReturnType<typeof ProjectWorld.make>

const seed = Number(process.env["SEED"] ?? 1)

const first = { same: "s", edit: "e1", old: { code: "o", domains: ["moved.test", "dropped.test"] } }
const second = {
  same: "s",
  edit: { code: "e2", domains: ["added.test"] },
  fresh: { code: "f", domains: ["moved.test"] }
}
const outside = { bank: "b", "bank.test": "bank", post: "p" }
const atFirst = { ...outside, same: "s", edit: "e1", old: "o", "moved.test": "old", "dropped.test": "old" }
const atSecond = { ...outside, same: "s", edit: "e2", fresh: "f", "moved.test": "fresh", "added.test": "edit" }

const commands = {
  deploy: (world: World, at: string) => world.deploying(second, { prune: true, at }),
  rollback: (world: World, at: string) => world.send(at, "POST", "/system/projects/shop/rollback", { revision: 1 })
}

/** Ends the client, or the master that serves it, partway through the write after `writes`. False if it finished first. */
const interrupt = (
  { cluster, digest }: World,
  command: Effect.Effect<Asked>,
  fault: string,
  writes: number
): boolean => {
  const fiber = cluster.fork(command)
  for (let seen = 0; seen < writes && fiber.pollUnsafe() === undefined;) {
    const before = digest()
    cluster.world.runFor(0.5)
    if (digest() !== before) seen++
  }
  if (fiber.pollUnsafe() !== undefined) return false

  cluster.world.runFor((seed * 7 + writes * 5) % 11)
  cluster.fork(Fiber.interrupt(fiber))
  if (fault === "master") {
    cluster.kill("a")
    cluster.tellGone(["b", "c"], ["a"])
    cluster.reign(5, "b", { replicas: ["c"] })
  }
  cluster.world.runFor(500)
  return true
}

describe.each(["client", "master"])(`with a killed %s (SEED=${seed})`, (fault) => {
  it.each([["deploy", "deploy"], ["deploy", "rollback"], ["rollback", "rollback"], ["rollback", "deploy"]] as const)(
    "a %s that is followed by a %s converges",
    (interrupted, next) => {
      const partial = new Set<string>()
      for (let writes = 0;; writes++) {
        const world = ProjectWorld.make({ seed: seed * 100 + writes })
        const { cluster, state } = world
        world.deployAlone("bank", "b", { domains: ["bank.test"] })
        world.deploy({ post: "p" }, { project: "blog" })
        world.deploy(first)
        if (interrupted === "rollback") cluster.get(commands.deploy(world, "b"))
        const others = () => ["bank", "post"].map((name) => cluster.partsOf("c").recordStore.get(name))
        const before = others()

        if (!interrupt(world, commands[interrupted](world, "a"), fault, writes)) break
        partial.add(JSON.stringify(state()))
        expect(state()).toMatchObject({ same: "s", edit: expect.any(String), "moved.test": expect.any(String) })

        expect(cluster.get(commands[next](world, "c")), `after ${writes} writes`).toMatchObject({ status: 200 })
        expect(state(), `after ${writes} writes`).toEqual(next === "deploy" ? atSecond : atFirst)
        if (next === "deploy") world.rollback()
        expect(state(), `undone after ${writes} writes`).toEqual(atFirst)
        expect(others()).toEqual(before)
      }
      expect(partial.size).toBeGreaterThan(3)
    }
  )

  it("a plain rollback leaves a hotfix alone when it is repeated", () => {
    let writes = 0
    for (;; writes++) {
      const world = ProjectWorld.make({ seed: seed * 100 + writes })
      const { cluster, state } = world
      world.deploy(first)
      world.deploy(second, { prune: true })
      world.deployAlone("same", "hotfix")
      world.setEnv("edit", { KEY: "new" })

      const rollback = (at: string) => world.send(at, "POST", "/system/projects/shop/rollback", {})
      if (!interrupt(world, rollback("a"), fault, writes)) break
      cluster.get(rollback("b"))
      expect({ ...outside, ...state() }, `after ${writes} writes`).toEqual({ ...atFirst, same: "hotfix" })
      expect(world.variables("edit")["KEY"]).toBe("new")
    }
    expect(writes).toBeGreaterThan(5)
  })

  it("a project's removal is undone, whether it was finished or not", () => {
    let writes = 0
    for (;; writes++) {
      const world = ProjectWorld.make({ seed: seed * 100 + writes })
      const { cluster, state } = world
      world.deploy(first)
      const remove = (at: string) => world.send(at, "DELETE", "/system/projects/shop", {})
      if (!interrupt(world, remove("a"), fault, writes)) break
      if (writes % 2 === 0) expect([cluster.get(remove("b")).status, state()]).toEqual([200, {}])
      world.rollback()
      expect({ ...outside, ...state() }, `after ${writes} writes`).toEqual(atFirst)
    }
    expect(writes).toBeGreaterThan(5)
  })
})
