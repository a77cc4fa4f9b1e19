import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import { beforeEach, describe, expect, it } from "vitest"
import * as Kv from "../../../src/cli/commands/Kv.ts"
import * as Failure from "../../../src/cli/Failure.ts"
import { Session } from "../../../src/cli/Session.ts"
import type { Status } from "../../../src/platform/api/KvSchemas.ts"
import { answering } from "../fixtures/Answering.ts"
import * as Sessions from "../fixtures/Sessions.ts"

const available: Status = {
  obstacle: null,
  holders: [{ node: "n2", state: "primary" }],
  bytes: 0,
  maxBytes: 2 ** 30,
  conflicts: 0
}
const waiting: Status = {
  ...available,
  obstacle: "it is waiting for n1",
  holders: [{ node: "n1", state: "missing" }, { node: "n2", state: "current" }]
}
const recoverable = { node: "n2", writtenAt: Date.UTC(2027, 0, 2, 3, 4, 5) }
const preview = "keeps the copy on n2, last written at 2027-01-02T03:04:05.000Z, and gives up the writes that only n1"

let status = available
let recoveries = 0
const node = answering(({ url }) => {
  if (url !== "/system/kv/recover") return { status: 200, body: status }
  recoveries++
  return { status: 200, body: available }
})
beforeEach(() => void (recoveries = 0))

const recover = async (before: Status, { acceptLoss = false } = {}) => {
  status = before
  const { printed, session } = Sessions.make()
  const notes: Array<string> = []
  const error = await Effect.runPromise(
    Kv.recover({ server: node.url, json: false, acceptLoss }).pipe(
      Effect.match({ onFailure: Failure.render, onSuccess: () => undefined }),
      Effect.provideService(Session, session),
      Effect.provideService(Console.Console, { ...console, error: (text: string) => void notes.push(text) })
    )
  )
  return { error, notes: notes.join(), stdout: printed.stdout }
}

describe("shoal kv recover", { concurrent: false }, () => {
  it("says which copy it would keep, and changes nothing without --accept-loss", async () => {
    const { error } = await recover({ ...waiting, recoverable })
    expect(error).toContain(preview)
    expect(error).toContain("--accept-loss")
    expect(recoveries).toBe(0)
  })

  it("says so if no running node has a copy", async () => {
    expect((await recover(waiting)).error).toContain("no running node has a usable copy")
  })

  it("also names the copy when it recovers", async () => {
    expect(await recover({ ...waiting, recoverable }, { acceptLoss: true }))
      .toMatchObject({ error: undefined, notes: expect.stringContaining(preview) })
    expect(recoveries).toBe(1)
  })

  it("creates a store that the reachable nodes do not have", async () => {
    const unused = { ...available, holders: [] }
    expect((await recover(unused)).error).toContain("creates an empty one")
    await recover(unused, { acceptLoss: true })
    expect(recoveries).toBe(1)
  })

  it("leaves an available store alone", async () => {
    expect((await recover(available, { acceptLoss: true })).stdout).toContain("nothing to recover")
    expect(recoveries).toBe(0)
  })
})
