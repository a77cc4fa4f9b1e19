import { expect, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as TestClock from "effect/testing/TestClock"
import * as CloudflareQuota from "../../src/cli/client/CloudflareQuota.ts"

const windowMs = 300_000
const requests = 2500

it.effect.each([
  { hasHeader: false, spent: 0 },
  { hasHeader: true, spent: 0 },
  { hasHeader: true, spent: 700 }
])(
  "sends at most 1,200 requests in any five minutes, in the estimated time: %j",
  ({ hasHeader, spent }) =>
    Effect.gen(function*() {
      const quota = CloudflareQuota.make(() => Effect.void)
      const times: Array<number> = Array(spent).fill(0)
      const request = Effect.gen(function*() {
        yield* quota.take
        const now = yield* Clock.currentTimeMillis
        times.push(now)
        const recent = times.filter((time) => time > now - windowMs)
        expect(recent.length).toBeLessThanOrEqual(1200)

        const seconds = Math.floor(((recent[0] ?? now) + windowMs - now) / 1000)
        yield* quota.update(hasHeader ? `"burst";r=3;t=1, "default";r=${1200 - recent.length};t=${seconds}` : null)
      })

      const fiber = yield* Effect.forkChild(Effect.replicateEffect(request, requests, { concurrency: 4 }))
      yield* TestClock.adjust("1 hour")
      yield* Fiber.join(fiber)
      expect(Math.abs((times.at(-1) ?? 0) - CloudflareQuota.estimateMs(requests))).toBeLessThan(60_000)
    })
)
