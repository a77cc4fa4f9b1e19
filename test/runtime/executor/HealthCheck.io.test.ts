import { afterAll, assert, describe, it } from "@effect/vitest"
import * as ExecutorPool from "../../../src/runtime/executor/pool/ExecutorPool.ts"
import * as SimulatedClock from "../../tools/SimulatedClock.ts"
import { waitUntil } from "../../tools/Waiting.ts"
import * as Apps from "./Apps.ts"
import * as Calls from "./Calls.ts"

const clock = await SimulatedClock.make()
const settings = { spares: 0, listenMs: 60_000, initTimeoutMs: 60_000 }
const pool = ExecutorPool.make(settings)
const simulated = ExecutorPool.make({ ...settings, clock })
const folder = Calls.folder()
afterAll(async () => {
  await Promise.all([pool.close(), simulated.close()])
  folder.remove()
})

/** Answers its health checks with the given statuses, and then repeats the last one. */
const answering = (statuses: ReadonlyArray<number>) => `
  const statuses = ${JSON.stringify(statuses)}
  let checks = 0
  export default (request) => request.url.endsWith("/up")
    ? new Response(null, { status: statuses[checks++] ?? statuses.at(-1) })
    : new Response(String(checks))`

describe("A health check", () => {
  it("holds back an instance until it passes", async () => {
    const spec = Apps.write(folder.path, { entry: "app.mjs" }, { "app.mjs": answering([503, 503, 200]) })
    const instance = await pool.start({ ...spec, options: { health: "/up" } })
    assert.isAtLeast(Number((await Calls.call(instance, "/")).body), 3)
  })

  it("reports an instance that exits instead of answering", async () => {
    const spec = folder.write("export default () => process.exit(3)", { options: { health: "/up" } })
    const outcome = simulated.start(spec).then(() => "started", (error: Error) => error.message)
    // A group waits for the instance's last log lines before it reports the failure.
    const message = await waitUntil("the start ends", async () => {
      await clock.advance(5)
      return Promise.race([outcome, Promise.resolve(undefined)])
    })
    assert.match(message, /code 3/)
  })

  it("stops an instance that keeps failing", async () => {
    const instance = await simulated.start(folder.write(answering([200, 503]), { options: { health: "/up" } }))
    const reason = await waitUntil("the exit", async () => {
      await clock.advance(1000)
      return Promise.race([instance.exited, Promise.resolve(undefined)])
    })
    assert.strictEqual(reason.kind, "crashed")
    assert.include(reason.message, "its health check failed 3 times in a row: GET /up")
  })
})
