import { expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as Manifest from "../../../src/contract/Manifest.ts"
import { CatalogFeed } from "../../../src/platform/catalog/CatalogFeed.ts"
import * as CatalogState from "../../../src/platform/catalog/CatalogState.ts"
import * as Kind from "../../../src/platform/catalog/Kind.ts"
import { ValueFeed } from "../../../src/runtime/gateway/ValueFeed.ts"

const shared = Kind.make({ name: "shared", schema: Schema.String, toGateway: (text) => text || undefined })
const hidden = Kind.make({ name: "hidden", schema: Schema.String })

it.effect("feeds the snapshot, changes and withdrawals of the kinds that opt in", () =>
  Effect.gen(function*() {
    const state = CatalogState.make({ kinds: new Map([shared, hidden].map((kind) => [kind.name, kind])) })
    const [feed, values] = [new CatalogFeed(state), new ValueFeed()]
    const name = Manifest.FunctionName.make("a")
    let sequence = 0
    const write = (kind: typeof shared, text: string) => {
      const stamp = { epoch: 1, sequence: ++sequence, master: "m" }
      CatalogState.apply(state, CatalogState.valueChange(kind.name, name, { stamp, text: kind.encode(text) }))
      feed.touch(name)
    }
    write(shared, "first")
    const pull = Effect.map(yield* Stream.toPull(feed.changes), ([change]) => values.update(change.values))
    yield* pull
    const seen: Array<unknown> = []
    values.subscribe("shared", (_, value) => seen.push(value))
    for (const [kind, text] of [[hidden, "private"], [shared, "second"], [shared, ""]] as const) {
      write(kind, text)
      yield* pull
    }
    expect(seen).toEqual(["first", "second", undefined])
    expect([...values.view("shared"), ...values.view("hidden")]).toEqual([])
  }))
