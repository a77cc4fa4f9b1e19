import { describe } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { Infrastructure, InfrastructureError, type LaunchStatus } from "../../../src/platform/upgrade/Infrastructure.ts"
import type { Release } from "../../../src/platform/upgrade/Release.ts"
import { complaint, suite } from "./InfrastructureSuite.ts"

const release: Release = { version: "9.9.9", digest: `sha256:${"0".repeat(64)}`, location: "memory" }

const all = new Map<string, LaunchStatus>()
const starts: Array<string> = []

const memory = Layer.sync(Infrastructure, () =>
  Infrastructure.of({
    name: "memory",
    by: "node",
    successor: (name) => name.endsWith(".b") ? name.slice(0, -2) : `${name}.b`,
    launch: ({ id, installed }) =>
      Effect.suspend(() => {
        if (installed.entry === "") {
          return Effect.fail(new InfrastructureError({ reason: "refused", message: "there is no program" }))
        }
        if (all.has(id)) return Effect.void
        starts.push(id)
        all.set(id, {
          id,
          ...installed.entry === "broken" ? { state: "ended", detail: complaint } : { state: "running" }
        })
        return Effect.void
      }),
    list: Effect.sync(() => [...all.values()]),
    end: (id) => Effect.sync(() => void (all.has(id) && all.set(id, { id, state: "ended" })))
  }))

const launching = (entry: string) => (id: string, replaces: string) => ({
  id,
  replaces,
  name: `${replaces}.b`,
  installed: { release, entry }
})

describe("an in-memory driver", () => {
  suite({
    layer: memory,
    launch: launching("runs"),
    broken: launching("broken"),
    impossible: launching(""),
    starts: (id) => starts.filter((one) => one === id).length
  })
})
