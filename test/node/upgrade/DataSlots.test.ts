import { expect, it } from "@effect/vitest"
import * as Fs from "node:fs"
import * as Os from "node:os"
import * as Path from "node:path"
import * as DataSlots from "../../../src/platform/upgrade/drivers/DataSlots.ts"

it("clears a node's state and run records from a slot, and keeps other files", async () => {
  using slot = Fs.mkdtempDisposableSync(Path.join(Os.tmpdir(), "shoal-slot-"))
  for (const name of ["cluster", "running", "left-behind", "notes.txt"]) {
    Fs.writeFileSync(Path.join(slot.path, name), "")
  }
  await DataSlots.clear(slot.path, slot.path)
  expect(Fs.readdirSync(slot.path)).toEqual(["notes.txt"])
})
