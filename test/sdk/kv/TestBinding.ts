/** A node's binding on a test's own store, which has no watches. */
import type { Run } from "../../../src/sdk/kv/Client.ts"
import * as NodeBinding from "../../../src/sdk/kv/NodeBinding.ts"

const awaitChange = (): never => {
  throw new Error("the test's store has no watches")
}

export const make = (name: string, run: Run, now?: () => number) => NodeBinding.make(name, { run, now, awaitChange })
