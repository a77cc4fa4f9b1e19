import { expect, it } from "@effect/vitest"
import { Lane } from "../../../../src/sdk/kv/Client.ts"
import * as KvWorld from "../kv/KvWorld.ts"

type Tagged = { readonly _tag: string; readonly [field: string]: unknown }

it("lets a function query only its own databases, and never use their keys", async () => {
  await using world = await KvWorld.make()
  const { http, token, url } = await world.instance("app", { DB: "./sql.DB", KV: true })
  const lane = new Lane<Tagged, Tagged>({ url, token }, 8)
  const send = (head: Tagged, body = "") => new Promise<object>((done) => lane.send(head, Buffer.from(body), done))

  expect(await send({ _tag: "Query", namespace: "DB" })).toMatchObject({
    value: Uint8Array.from(Buffer.from("app/sql.DB"))
  })
  for (const namespace of ["KV", "other/sql.DB"]) {
    expect(await send({ _tag: "Query", namespace })).toMatchObject({ reason: "unbound" })
  }
  expect(await send({ _tag: "Delete", namespace: "DB", key: "head" })).toMatchObject({ reason: "unbound" })
  expect((await http("PUT", "/DB/head", "x")).ok).toBe(false)
  expect(world.seen).toEqual([])

  await send({ _tag: "Commit", namespace: "KV", usesReserve: true }, "{}")
  expect(world.seen).toEqual([{ _tag: "Commit", namespace: "app/KV", checks: [], writes: [] }])
})
