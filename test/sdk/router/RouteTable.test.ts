import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Random from "effect/Random"
import * as Routing from "../../../src/bundler/Routing.ts"
import * as RouteTable from "../../../src/sdk/router/RouteTable.ts"

const pathOf = Effect.fnUntraced(function*(segments: ReadonlyArray<string>) {
  return `/${(yield* Effect.replicateEffect(Random.choice(segments), yield* Random.nextIntBetween(1, 3))).join("/")}`
})

/** Ranks a match as the manual describes, segment by segment. Lower is better. */
const rankOf = (pattern: string, path: string): string | undefined => {
  const [parts, segments] = [pattern.split("/"), path.split("/")]
  const isRest = pattern.endsWith("+")
  const matches = (isRest ? segments.length >= parts.length : segments.length === parts.length) &&
    parts.every((part, at) => part.startsWith(":") || part === segments[at])
  return matches ? parts.map((part) => part.endsWith("+") ? 2 : part.startsWith(":") ? 1 : 0).join("") : undefined
}

it.effect("RouteTable finds the most specific route, whatever their order", () =>
  Effect.gen(function*() {
    for (let round = 0; round < 200; round++) {
      const routes: Array<Routing.Route & { readonly path: string }> = []
      for (let attempt = 0; attempt < 10; attempt++) {
        const route = { path: yield* pathOf(["a", "ab", "a:b", "a.b", ":x", ":y", ":z+"]), file: "a.js" }
        if (Routing.check([...routes, route]) === undefined) routes.push(route)
      }
      const table = RouteTable.make(routes)
      for (let attempt = 0; attempt < 10; attempt++) {
        const path = yield* pathOf(["a", "ab", "abc", "a:b", "a.b", "A", "*", ";"])
        const [best] = routes.flatMap((route) => rankOf(route.path, path)?.concat(" ", route.path) ?? []).sort()
        const message = `${path} in ${routes.map((route) => route.path).join(" ")}`
        assert.strictEqual(table("GET", path)?.route.path, best?.split(" ")[1], message)
      }
    }
  }).pipe(Random.withSeed("routes")))

it.effect("RouteTable accepts every path that passes the check", () =>
  Effect.gen(function*() {
    const tokens = ["", "*", ":", ":a", ":b?", ":c*", ":d.e", "::", "%", "%41", "(", "é", ".", "-", ";", "a b"]
    for (let round = 0; round < 2000; round++) {
      const routes = [{ path: yield* pathOf(tokens), file: "a.js" }, { path: yield* pathOf(tokens), file: "a.js" }]
      const path = yield* pathOf(tokens)
      if (Routing.check(routes) === undefined) assert.doesNotThrow(() => RouteTable.make(routes)("GET", path))
    }
  }).pipe(Random.withSeed("paths")))
