import { expect, it } from "@effect/vitest"
import { Effect, identity, Layer, ManagedRuntime, Schema } from "effect"
import { onTestFinished } from "vitest"
import { Membership, NodeMember, Roles, SharedMap } from "../../../src/index.ts"
import { get, set, Stock } from "./Fixtures.ts"

const start = async (name: string, join: ReadonlyArray<string>) => {
  const runtime = ManagedRuntime.make(
    SharedMap.layer(Stock, { schema: Schema.String }).pipe(
      Layer.provideMerge(Roles.layer),
      Layer.provideMerge(NodeMember.layer({ name, bind: "127.0.0.1:0", join }))
    )
  )
  onTestFinished(() => runtime.dispose())
  await runtime.runPromise(Stock.use(({ ready }) => ready))
  return runtime
}

it("reads its own write to a key that it has just found absent, on real sockets", async () => {
  const master = await start("a", [])
  const { address } = await master.runPromise(Membership.Membership.use(({ self }) => self))
  const member = await start("b", [`${address.host}:${address.port}`])

  // The three calls are of different kinds, so their requests leave together.
  const race = (round: number) =>
    Effect.all(
      {
        other: set("other", `${round}`, { ttl: "1 minute" }),
        read: Stock.use(({ update }) => update(`${round}`, identity)),
        found: Effect.replicateEffect(Effect.yieldNow, round % 5).pipe(
          Effect.andThen(set(`${round}`, "1")),
          Effect.andThen(get(`${round}`))
        )
      },
      { concurrency: 3 }
    )
  const rounds = await member.runPromise(Effect.forEach(Array(500).keys(), race))
  expect(rounds.filter(({ found }) => found !== "1")).toHaveLength(0)
})
