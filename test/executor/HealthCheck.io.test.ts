import { afterAll, assert, describe, it } from "@effect/vitest"
import * as ExecutorPool from "../../src/executor/ExecutorPool.ts"
import * as Apps from "./Apps.ts"
import * as Calls from "./Calls.ts"

const pool = ExecutorPool.make({ spares: 0, healthMs: 20, listenMs: 60_000, initTimeoutMs: 60_000 })
const folder = Calls.folder()
afterAll(async () => {
  await pool.close()
  folder.remove()
})

/** Answers its health checks with the given statuses, and then repeats the last one. */
const answering = (statuses: ReadonlyArray<number>) => `
  const statuses = ${JSON.stringify(statuses)}
  let checks = 0
  export default (request) => request.url.endsWith("/up")
    ? new Response(null, { status: statuses[checks++] ?? statuses.at(-1) })
    : new Response(String(checks))`

const failureOf = (code: string) =>
  pool.start(folder.write(code, { options: { health: "/up", startupMs: 1500 } }))
    .then(() => "started", (error: Error) => error.message)

describe("A health check", () => {
  it("holds back an instance until it passes", async () => {
    const spec = Apps.write(folder.path, { entry: "app.mjs" }, { "app.mjs": answering([503, 503, 200]) })
    const instance = await pool.start({ ...spec, options: { health: "/up" } })
    assert.isAtLeast(Number((await Calls.call(instance, "/")).body), 3)
  })

  it("says why it never passed", async () => {
    const failures = await Promise.all([
      answering([500]),
      "export default () => new Promise(() => {})",
      "export default () => process.exit(3)"
    ].map(failureOf))
    assert.match(failures[0] ?? "", /health check failed: GET \/up returned 500/)
    assert.match(failures[1] ?? "", /health check failed: GET \/up did not respond within/)
    assert.match(failures[2] ?? "", /code 3/)
  })

  it("retires an instance only after consecutive failures", async () => {
    const statuses = [200, 500, 500, 200, 500, 500, 200, 501, 502, 503, 200]
    const instance = await pool.start(folder.write(answering(statuses), { options: { health: "/up" } }))
    assert.deepStrictEqual(await instance.exited, {
      kind: "crashed",
      message: "its health check failed 3 times in a row: GET /up returned 503"
    })
  })
})
