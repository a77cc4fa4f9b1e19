import { expect, it } from "@effect/vitest"
import * as Result from "effect/Result"
import * as Fs from "node:fs"
import { tmpdir } from "node:os"
import * as Path from "node:path"
import * as IsolationChoice from "../../../src/node/storage/IsolationChoice.ts"
import * as ProgramSettings from "../../../src/platform/config/ProgramSettings.ts"

const config = Result.getOrThrow(ProgramSettings.resolve({ name: "a", dataDir: "a", public: ":80" }))

it.for(
  [
    [undefined, "required"],
    ["0.11.0", "off"],
    ["0.12.0", "required"]
  ] as const
)("gives an empty directory, launched from an installed %s, the isolation %s", ([installed, isolation]) => {
  using home = Fs.mkdtempDisposableSync(Path.join(tmpdir(), "shoal-isolation-"))
  expect(IsolationChoice.read(config, { homeDir: home.path, installed }).isolation).toBe(isolation)
})
