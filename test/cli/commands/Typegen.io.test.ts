import * as Effect from "effect/Effect"
import * as Fs from "node:fs"
import { tmpdir } from "node:os"
import * as Path from "node:path"
import { expect, it } from "vitest"
import { types } from "../../../src/cli/commands/Typegen.ts"
import { Session } from "../../../src/cli/Session.ts"
import * as Sessions from "../fixtures/Sessions.ts"

it.each([
  [{}, "Kv.Transactional"],
  [{ transactions: false }, "Kv.Binding"],
  [{ kv: [], workflows: { DATA: { class: "Order" } } }, "Workflows.Workflow"],
  [{ kv: [], queues: { producers: { DATA: { queue: "mail", function: "mailer" } } } }, "Workflows.Queue"]
])("types the binding of a function with %j as %s", async (settings, type) => {
  const path = Fs.mkdtempSync(Path.join(tmpdir(), "shoal-types-"))
  try {
    Fs.writeFileSync(Path.join(path, "index.js"), "export default () => new Response()")
    Fs.writeFileSync(Path.join(path, "function.json"), JSON.stringify({ kv: ["DATA"], ...settings }))
    const generating = types({ path, check: false, json: false })
    await Effect.runPromise(Effect.provideService(generating, Session, Sessions.make().session))
    expect(Fs.readFileSync(Path.join(path, "shoal-env.d.ts"), "utf8")).toContain(`readonly DATA: ${type}\n`)
  } finally {
    Fs.rmSync(path, { recursive: true })
  }
})
