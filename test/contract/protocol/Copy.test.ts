import { expect, it } from "@effect/vitest"
import * as Copy from "../../../src/contract/protocol/Copy.ts"

const staging = { environment: "staging" }
const live: ReadonlyArray<Copy.Version> = [
  { name: "cart", options: { project: { name: "shop" } } },
  { name: "cart--pr-7--shop", options: { project: { name: "shop", preview: "pr-7" } } },
  { name: "cart--staging--shop", options: { ...staging, project: { name: "shop", preview: "staging" } } },
  { name: "alone--staging--shop", options: staging },
  { name: "ledger", options: { project: { name: "bank" } } },
  { name: "ledger--pr-7--bank", options: { project: { name: "bank", preview: "pr-7" } } },
  { name: "ledger--staging--bank", options: { ...staging, project: { name: "bank", preview: "staging" } } },
  { name: "post-staging", options: { ...staging, project: { name: "blog-staging" } } },
  { name: "mailer" },
  { name: "mailer-staging", options: staging },
  { name: "mailer-qa", options: { environment: "qa" } },
  { name: "sandbox", options: staging },
  { name: "billing" }
]
const find = (name: string) => live.find((each) => each.name === name)
const resolve = (caller: string, name: string) => {
  const version = find(caller)
  const copy = version && Copy.of(version)
  if (copy === undefined) throw new Error(`${caller} is not a copy`)
  return Copy.resolve(copy, name, find)
}

it.each([
  ["cart--pr-7--shop", "cart", "cart--pr-7--shop"],
  ["cart--pr-7--shop", "cart--pr-7--shop", "cart--pr-7--shop"],
  ["cart--pr-7--shop", "ledger", "ledger--pr-7--shop"],
  ["cart--staging--shop", "alone", "alone--staging--shop"],
  ["cart--staging--shop", "mailer", "mailer-staging"],
  ["cart--staging--shop", "ledger", "ledger--staging--bank"],
  ["alone--staging--shop", "cart", "cart--staging--shop"],
  ["post-staging", "post", "post-staging"],
  ["mailer-staging", "cart", "cart--staging--shop"],
  ["mailer-staging", "mailer-staging", "mailer-staging"],
  ["mailer-staging", "sandbox", "sandbox"],
  ["mailer-staging", "billing", "billing-staging"],
  ["mailer-qa", "mailer", "mailer-qa"]
])("sends a call from %s to %s to %s", (caller, name, reached) => {
  expect(resolve(caller, name)).toBe(reached)
})

it("never lets a copy reach production or another copy, whatever name it calls", () => {
  for (const caller of live.filter((each) => Copy.of(each) !== undefined)) {
    const reached = live.flatMap(({ name }) => find(resolve(caller.name, name)) ?? [])
    expect(reached).toContain(caller)
    expect(new Set(reached.map((each) => Copy.of(each)?.name))).toEqual(new Set([Copy.of(caller)?.name]))
  }
})
