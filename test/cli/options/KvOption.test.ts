import { expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as LiveSettings from "../../../src/cli/deploy/LiveSettings.ts"
import { resolve } from "../../../src/cli/options/DeployOptions.ts"
import * as Environments from "../../../src/platform/declaration/Environments.ts"

it.effect("merges --kv over function.json, and converts the result back", () =>
  Effect.gen(function*() {
    expect(yield* resolve({ kv: [] }, { kv: [] })).toStrictEqual({})
    const options = yield* resolve({ kv: ["B=logins", "C"] }, { kv: ["A", "B"] })
    expect(options).toEqual({ kv: { A: true, B: "logins", C: true } })
    expect(yield* resolve({}, LiveSettings.toFields(options))).toEqual(options)
    expect(LiveSettings.toFields({ kv: { A: true } })).toEqual({ kv: ["A"] })
  }))

it.effect.each(["", "1A", "A,B", "A=", "A=shop/A", "__proto__", "SHOAL_KV_URL"])(
  "rejects --kv %j",
  (text) => Effect.map(Effect.flip(resolve({ kv: [text] }, {})), ({ message }) => expect(message).toContain("--kv: "))
)

it("shares a namespace with an environment only if that names it", () => {
  const kv = { A: "logins", B: true } as const
  const select = (name: string) => Environments.select({ kv }, new Map([["a", {}], ["b", { kv }]]), name)
  expect(select("a")).toMatchObject({ fields: { kv: { A: true, B: true } }, notices: [expect.any(String)] })
  expect(select("b")).toMatchObject({ fields: { kv }, notices: [] })
})
