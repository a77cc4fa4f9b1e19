import { assert, it, onTestFinished } from "@effect/vitest"
import * as Fs from "node:fs"
import * as Os from "node:os"
import * as Path from "node:path"
import * as Declarations from "../../src/build/Declarations.ts"

const index = `import type * as Parts from "./Parts.js";
export interface Service {
    /** Used by the node.
     * @internal */
    readonly hidden: {
        readonly value: Parts.Hidden;
    };
    /** The current value. */
    readonly shown: Parts.Shown;
}
`
const parts = ["Hidden", "Shown", "Unused"].map((name) => `/** About ${name}. */\nexport type ${name} = 1;\n`).join("")

it("keeps the types that internal members need, but documents only the public ones", () => {
  const dist = Fs.mkdtempSync(Path.join(Os.tmpdir(), "shoal-declarations-"))
  onTestFinished(() => Fs.rmSync(dist, { recursive: true }))
  const entry = Path.join(dist, "index.d.ts")
  const other = Path.join(dist, "Parts.d.ts")
  Fs.writeFileSync(entry, index)
  Fs.writeFileSync(other, parts)
  Declarations.prune([entry, other], [entry])
  assert.include(Fs.readFileSync(entry, "utf8"), "/** The current value. */")
  assert.strictEqual(
    Fs.readFileSync(other, "utf8").trim(),
    "export type Hidden = 1;\n/** About Shown. */\nexport type Shown = 1;\nexport {};"
  )
})
