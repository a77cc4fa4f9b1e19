import { afterAll, assert, describe, it } from "@effect/vitest"
import * as ExecutorPool from "../../../../src/runtime/executor/pool/ExecutorPool.ts"
import * as Calls from "../Calls.ts"

const log = Calls.lines()
const pool = ExecutorPool.make({ spares: 0, onLog: log.onLog })
const folder = Calls.folder()
afterAll(async () => {
  await pool.close()
  folder.remove()
})

const started = pool.start(folder.write(`
  export default async (req, res) => {
    const [, size, framing] = req.url.split("/")
    const buffer = Buffer.alloc(Number(size))
    if (framing === "sized") res.setHeader("content-length", 4 * buffer.length)
    res.on("finish", () => console.log("finished " + req.url + "."))
    req.socket.on("close", () => console.log("closed " + req.url + "."))
    for (const letter of "abc") await new Promise((done) => res.write(buffer.fill(letter), done))
    res.end(buffer.fill("d"), () => buffer.fill("!"))
  }`))

describe("CallSocket", () => {
  it.each([100, 5000, 100_000, 1_000_000])(
    "lets an app reuse a buffer of %i bytes once it is written",
    async (size) => {
      const expected = ["a", "b", "c", "d"].map((letter) => letter.repeat(size)).join("")
      for (const url of [`/${size}/sized`, `/${size}/chunked`]) {
        assert.isTrue((await Calls.call(await started, url)).body === expected, url)
        await log.find(`closed ${url}.`)
      }
    }
  )

  it("logs the end of a large response under its own call's ID", async () => {
    const instance = await started
    await Promise.all([20_000, 20_001, 20_002, 900_000].map(async (size) => {
      const callId = `id-${size}`
      await Calls.call(instance, `/${size}/sized`, { callId })
      for (const event of ["finished", "closed"]) {
        assert.strictEqual((await log.find(`${event} /${size}/sized.`)).callId, callId)
      }
    }))
  })

  it.each(["req", "req.socket"])("lets an app keep the chunks that it reads from %s", async (source) => {
    const instance = await pool.start(folder.write(`
      export default (req, res) => {
        const chunks = []
        ${source}.on("data", (chunk) => chunks.push(chunk))
        req.resume().on("end", () => setImmediate(() => res.end(Buffer.concat(chunks))))
      }`))
    const text = Array.from({ length: 150_000 }, (_, at) => at).join()
    const headers = [["content-length", String(text.length)]] as const
    const { body } = await Calls.call(instance, "/", { method: "POST", headers, body: Buffer.from(text) })
    assert.isTrue(body === text)
  })

  it("closes when the call is canceled during a large write", async () => {
    const stream = Calls.open(await started, "/2000000/canceled")
    stream.onData = () => stream.cancel()
    stream.end()
    assert.strictEqual((await log.find("closed /2000000")).text, "closed /2000000/canceled.")
  })
})
