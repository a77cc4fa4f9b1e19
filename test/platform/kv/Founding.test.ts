/** Enumerates every way to divide a cluster in two before the store exists. */
import { expect, it } from "@effect/vitest"
import type { ClusterView } from "../../../src/library/cluster/state/ClusterView.ts"
import * as Founding from "../../../src/platform/kv/Founding.ts"

const node = (id: string, status = "alive") => ({ id, status, meta: {} })

const mayCreate = (members: ReadonlyArray<object>, side: ReadonlyArray<string>, unheard = ""): boolean =>
  Founding.mayCreate(
    { view: { members } as ClusterView, unheard: new Set(unheard), isJoining: () => false },
    (id) => side.includes(id)
  )

it.each([1, 2, 3, 4, 5, 6])("lets exactly one side of %i nodes create the store", (size) => {
  const names = "abcdef".slice(0, size).split("")
  for (let bits = 0; bits < 2 ** size; bits++) {
    const left = names.filter((_, i) => (bits >> i) % 2 === 1)
    const right = names.filter((id) => !left.includes(id))

    // Each side lists its own nodes first, and has declared the others dead.
    const decide = (own: Array<string>, others: Array<string>) =>
      mayCreate([...own.map((id) => node(id)), ...others.map((id) => node(id, "dead"))], own)
    const wins = left.length === right.length ? left.includes("a") : left.length > right.length
    expect([decide(left, right), decide(right, left)], left.join()).toEqual([wins, !wins])
  }
})

it("counts the nodes from before a restart, and then wins no tie", () => {
  const [a, b] = [node("a"), node("b")]
  expect(mayCreate([a], ["a"], "b")).toBe(false)
  expect(mayCreate([a, b], ["a", "b"], "cde")).toBe(false)
  expect(mayCreate([a, b], ["a", "b"], "c")).toBe(true)
})

it("counts neither agents nor nodes that have left", () => {
  expect(mayCreate([node("a", "left"), { ...node("b"), meta: undefined }, node("c")], ["c"])).toBe(true)
})

it("counts only the first nodes of a large cluster", () => {
  const names = Array.from({ length: 40 }, (_, i) => `n${10 + i}`)
  const members = names.map((id) => node(id))
  expect([mayCreate(members, names.slice(0, 8)), mayCreate(members, names.slice(8))]).toEqual([true, false])
})

it("creates no store on a node that has never reached its seeds", () => {
  const members: ReadonlyArray<object> = [node("a")]
  const view = { members } as ClusterView
  const decide = (isJoining: boolean) =>
    Founding.mayCreate({ view, unheard: new Set(), isJoining: () => isJoining }, () => true)
  expect([decide(true), decide(false)]).toEqual([false, true])
})
