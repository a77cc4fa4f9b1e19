import * as Effect from "effect/Effect"
import { Readable } from "node:stream"
import { describe, expect, it } from "vitest"
import * as Secret from "../../../src/cli/commands/Secret.ts"
import type * as Failure from "../../../src/cli/Failure.ts"
import { Session } from "../../../src/cli/Session.ts"
import { type Answer, answering } from "../fixtures/Answering.ts"
import * as Sessions from "../fixtures/Sessions.ts"

let answers: Array<Answer> = []
let writes: Array<unknown> = []
const node = answering(({ body, method }) => {
  if (method === "PUT") writes.push(JSON.parse(body.toString()))
  return answers.shift() ?? { status: 500, body: {} }
})

const run = async (
  command: Effect.Effect<unknown, Failure.CommandError | Failure.UsageError, Session>,
  given: ReadonlyArray<Answer>
) => {
  answers = [...given]
  writes = []
  const { printed, session } = Sessions.make()
  const error = await command.pipe(
    Effect.provideService(Session, { ...session, input: () => Readable.from([Buffer.from("hunter2")]) }),
    Effect.match({ onSuccess: () => undefined, onFailure: ({ message }) => message }),
    Effect.runPromise
  )
  expect(answers).toEqual([])
  return { ...printed, error }
}

const set = (flags: { readonly gradual: boolean; readonly json?: boolean }, ...given: ReadonlyArray<Answer>) =>
  run(Secret.set({ name: "KEY", server: node.url, json: false, ...flags }), given)

const changed = { name: "KEY", usedBy: ["shop"], pending: [] }
const finished = { isFinished: true, outdated: [], unconfirmed: [], started: ["shop"] }
const unfinished = {
  isFinished: false,
  outdated: [{ function: "shop", version: "v", node: "n1", instances: 1, startupMs: 10_000 }],
  unconfirmed: ["n2"]
}

describe("shoal secret set", () => {
  it("sends only the value by default", async () => {
    expect(await set({ gradual: false }, { body: changed })).toMatchObject({ stdout: "set KEY for shop\n" })
    expect(writes).toEqual([{ value: "hunter2" }])
  })

  it("waits for a gradual rotation to finish", async () => {
    const bodies = [changed, unfinished, finished]
    expect((await set({ gradual: true }, ...bodies.map((body) => ({ body })))).stdout).toMatch(/revoke the old/)
    expect(writes).toEqual([{ value: "hunter2", gradual: true }])
  })

  it("prints one JSON document, without the nodes that confirmed later", async () => {
    const bodies = [{ ...changed, pending: ["n2"] }, finished]
    const { stdout } = await set({ gradual: true, json: true }, ...bodies.map((body) => ({ body })))
    expect(JSON.parse(stdout)).toEqual({ ...changed, rotation: finished })
  })
})

describe("shoal secret list", () => {
  it("shows who still uses the old value", async () => {
    const secret = { name: "KEY", status: "set", updatedAt: 1, usedBy: ["shop"] }
    const body = [{ ...secret, rotation: unfinished }, { ...secret, name: "OTHER" }]
    const { stdout } = await run(Secret.list({ server: node.url, json: false }), [{ body }])
    expect(stdout).toMatch(/KEY +rotating.*OTHER +set.*KEY: .*shop \(on n1\); n2 did not respond/s)
  })
})
