/** Holds the node to the names that deployed functions contain. */
import { expect, it } from "@effect/vitest"
import * as RouterLink from "../../../src/contract/protocol/RouterLink.ts"
import * as BundleContract from "../../../src/platform/stored/BundleContract.ts"

it.each(Object.entries(BundleContract.symbols))("keeps the symbol %s", (name, key) => {
  expect(Reflect.get(RouterLink, name)).toBe(Symbol.for(key))
})

it.each(Object.entries(BundleContract.constants))("keeps the constants of %s", async (file, constants) => {
  expect({ ...await import(`../../../src/${file}`) }).toMatchObject(constants)
})
