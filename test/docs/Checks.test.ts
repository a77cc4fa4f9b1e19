import * as Fs from "node:fs"
import { expect, it } from "vitest"
import { descriptions } from "../../src/build/docs/Checks.ts"
import { read, root } from "../../src/build/docs/Repository.ts"

it("describes the checks that components report without the type of their names", () => {
  const names = Fs.globSync("src/**/*.ts", { cwd: root }).filter((file) => !file.includes("dashboard"))
    .flatMap((file) => Array.from(read(file).matchAll(/\bcheck(?::| =) "([\w .]+)"/g), ([, name = ""]) => name))
  expect(names).toContain("handover")
  expect(names.filter((name) => !(name in descriptions))).toEqual([])
})
