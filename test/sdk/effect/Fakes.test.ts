import { expectTypeOf, it } from "@effect/vitest"
import * as Schema from "effect/Schema"
import { type Handler, type Job, KvNamespace } from "../../../src/index.ts"
import type { Kv } from "../../../src/sdk/kv/index.ts"
import type { TestFunctions } from "../../../src/testing/index.ts"

// Programs write fakes of these interfaces, so a new member belongs in one that extends them.
it("accepts the fakes of a program for 0.10.0", () => {
  type Members = "get" | "getEntry" | "set" | "update" | "modify" | "touch" | "remove" | "keys"
  expectTypeOf<keyof KvNamespace.KvNamespace<string>>().toEqualTypeOf<Members>()
  expectTypeOf<keyof KvNamespace.Counters>().toEqualTypeOf<Members | "increment">()
  expectTypeOf<keyof Job.Job<string>>().toEqualTypeOf<"name" | "enqueue" | "toLayer">()
  expectTypeOf<Handler.EnqueueOptions["idempotencyKey"]>().toEqualTypeOf<string | undefined>()

  type Effects = "fetch" | "settle" | "jobs" | "logs" | "redeliver" | "failStore" | "restoreStore" | "restart"
  type Others = "enqueue" | "kv" | "now" | "advance" | "close" | typeof Symbol.asyncDispose
  expectTypeOf<keyof TestFunctions.TestFunctions["Service"]>().toEqualTypeOf<Effects>()
  expectTypeOf<keyof TestFunctions.Harness>().toEqualTypeOf<Effects | Others>()
  expectTypeOf<TestFunctions.JobRecord["state"]>().toEqualTypeOf<"waiting" | "running" | "succeeded" | "dead">()
  expectTypeOf<TestFunctions.Harness["kv"]>().returns.toEqualTypeOf<Kv.Binding>()
})

it("takes no array index for a range", () => {
  expectTypeOf(["a", "b"].map(KvNamespace.make("DATA", Schema.String).keys)).toBeArray()
  expectTypeOf(["a", "b"].map(KvNamespace.counters("DATA").keys)).toBeArray()
})
