/** Drives the pool's timeouts in virtual time, against real instances. */
import { afterAll, assert, describe, it, onTestFinished } from "@effect/vitest"
import * as ExecutorPool from "../../../src/runtime/executor/pool/ExecutorPool.ts"
import * as SimulatedClock from "../../tools/SimulatedClock.ts"
import { waitUntil } from "../../tools/Waiting.ts"
import * as Calls from "./Calls.ts"

/** Longer than a test may take, so a real timer would fail it. */
const timeoutMs = 900_000

const folder = Calls.folder()
afterAll(folder.remove)

const makePool = async () => {
  const clock = await SimulatedClock.make()
  const log = Calls.lines()
  const pool = ExecutorPool.make({ clock, spares: 0, initTimeoutMs: timeoutMs, onLog: log.onLog })
  onTestFinished(() => pool.close())
  return { clock, log, pool }
}

const peek = <A>(promise: Promise<A>): Promise<A | undefined> => Promise.race([promise, Promise.resolve(undefined)])

describe.each([["A separate instance", {}], ["A grouped instance", { group: "g" }]])("%s", (_, options) => {
  it("fails to start once its load has taken too long", async () => {
    const { clock, log, pool } = await makePool()
    const waits = folder.write(`console.log("loading"); await new Promise((done) => setTimeout(done, 1e9))`)
    const starting = pool.start({ ...waits, options }).catch((error: unknown) => error)
    await log.find("loading")

    await clock.advance(timeoutMs - 1)
    assert.isUndefined(await peek(starting))

    const error = await waitUntil("the start has failed", async () => {
      await clock.advance(timeoutMs / 100)
      return peek(starting)
    })
    assert.deepInclude(error, { reason: "init-timeout" })
    assert.isEmpty(pool.separations)
  })
})

it("gives up on a ping and on a query exactly when their time is up", async () => {
  const { clock, log, pool } = await makePool()
  const blocks = `export default () => {
    setTimeout(() => {
      console.log("blocked")
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0)
    }, 10)
    return new Response()
  }`
  const instance = await pool.start({ ...folder.write(blocks), options: {} })
  await Calls.call(instance, "/")
  await log.find("blocked")
  const answers = [instance.ping(timeoutMs), instance.isIdle(timeoutMs)]

  await clock.advance(timeoutMs - 1)
  assert.deepStrictEqual(await Promise.all(answers.map(peek)), [undefined, undefined])

  await clock.advance(1)
  assert.deepStrictEqual(await Promise.all(answers.map(peek)), [false, false])
})
