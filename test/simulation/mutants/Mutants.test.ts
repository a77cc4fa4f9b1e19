/** Catches stale mutants early. `npm run sim -- mutants` runs them. */
import { assert, describe, it } from "@effect/vitest"
import * as Mutant from "./Mutant.ts"
import * as Mutants from "./Mutants.ts"

describe("the mutants", () => {
  it.each(Mutants.all)("$name still applies to the source", (mutant) => {
    assert.isNotEmpty(Mutant.patch(mutant))
  })

  it("reject an edit that matches nowhere, or more than once", () => {
    for (const original of ["no such text", "shoal"]) {
      const edits = [{ file: "package.json", original, replacement: "" }]
      assert.throws(() => Mutant.patch({ name: "stale", edits }), "update the mutant stale")
    }
  })

  it("include every name that has a recorded seed", () => {
    assert.includeMembers(
      Mutants.all.map(({ name }) => name),
      Object.keys(Mutants.readSeeds()),
      "remove the name from seeds.json"
    )
  })
})
