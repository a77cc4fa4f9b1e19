import { expect, it, onTestFinished } from "@effect/vitest"
import { Effect, Layer, ManagedRuntime, Option, References, Schema } from "effect"
import { KeyValueStore } from "effect/persistence"
import * as Fs from "node:fs"
import { tmpdir } from "node:os"
import * as Path from "node:path"
import { Functions, Job, KvNamespace, KvStore, Node } from "../../src/index.ts"
import { Deploy } from "../../src/platform/deploy/index.ts"

const code = `export default async (request, { SHOAL_KV_URL: url, SHOAL_KV_TOKEN: token }) => {
  const send = (method, path, body) => fetch(url + "/DATA/" + path, { method, body, headers: { authorization: "Bearer " + token } })
  const { status } = await send("PATCH", "absent?expirationTtl=60")
  await send("PATCH", "n?expiration=4000000000")
  return send("PUT", "n?keepTtl=true", String(status + await request.json()))
}`

it("shares a function's data and jobs with its host app", async () => {
  const folder = Fs.mkdtempSync(Path.join(tmpdir(), "shoal-host-"))
  const settings = {
    name: "a",
    bind: "127.0.0.1:0",
    http: "127.0.0.1:0",
    dataDir: Path.join(folder, "data"),
    lingerMs: 0
  }
  const runtime = ManagedRuntime.make(
    Layer.provide(Node.layer(settings), Layer.succeed(References.MinimumLogLevel, "None"))
  )
  onTestFinished(() => runtime.dispose().finally(() => Fs.rmSync(folder, { recursive: true })))
  const asShop = <A, E>(effect: Effect.Effect<A, E, Functions.Platform>) =>
    runtime.runPromise(Effect.provide(effect, Functions.layerAs("shop")))
  const Counts = KvNamespace.counters("DATA")
  await expect(asShop(Counts.get("n"))).rejects.toThrow("shop is not deployed")

  Fs.writeFileSync(Path.join(folder, "shop.js"), code)
  await runtime.runPromise(Deploy.file(Path.join(folder, "shop.js"), { options: { kv: { DATA: true } } }))
  await asShop(Effect.andThen(Counts.increment("n"), Job.make("add", { payload: Schema.Int }).enqueue(1000)))
  await expect.poll(() => asShop(Effect.map(Counts.getEntry("n"), Option.getOrNull))).toMatchObject({
    value: 1404,
    expiresAt: { epochMilliseconds: 4e12 }
  })

  const read = KeyValueStore.KeyValueStore.use(({ get }) => get("n"))
  expect(await runtime.runPromise(Effect.provide(read, KvStore.layer("shop/DATA")))).toBe("1404")
})
