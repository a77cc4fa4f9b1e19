import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as LocalFallback from "../../src/cli/client/LocalFallback.ts"
import { answering } from "./fixtures/Answering.ts"

const stranger = answering(() => ({ body: { status: "ok" } }))
const starting = answering(() => ({ status: 503, body: { reason: "unavailable" } }))
const talkative = answering(() => ({ body: "x".repeat(100_000) }))
const node = answering(() => ({ body: { status: "ready" } }))
const portOf = ({ url }: { readonly url: string }): number => Number(new URL(url).port)

describe("LocalFallback", () => {
  it.live("finds only a Shoal node that is ready", () =>
    Effect.gen(function*() {
      const others = [stranger, starting, talkative].map(portOf)
      assert.isUndefined(yield* LocalFallback.find(others))
      assert.strictEqual(yield* LocalFallback.find([...others, portOf(node)]), node.url)
    }))
})
