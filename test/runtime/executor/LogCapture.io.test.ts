import { afterAll, assert, describe, it } from "@effect/vitest"
import * as ExecutorPool from "../../../src/runtime/executor/pool/ExecutorPool.ts"
import * as Calls from "./Calls.ts"

const log = Calls.lines()
const pool = ExecutorPool.make({ onLog: log.onLog })
const folder = Calls.folder()
afterAll(async () => {
  await pool.close()
  folder.remove()
})

/** Runs a function with this body and returns its log entries with their levels. */
const printed = async (body: string, head = ""): Promise<Array<string>> => {
  const instance = await pool.start(folder.write(`
    import fs from "node:fs"
    import { setTimeout as sleep } from "node:timers/promises"
    ${head}
    export default async (request) => {
      ${body}
      return new Response("printed")
    }
  `))
  const { error } = await Calls.call(instance, "/", { callId: "printing" })
  assert.isUndefined(error)
  // Log lines arrive in order, but on a different channel from responses.
  await Calls.call(instance, "/", { callId: "after" })
  const isNext = (line: { readonly callId: string | undefined }) => line.callId === "after"
  await log.until((line) => line.instance === instance.id && isNext(line))
  const own = log.seen.filter((line) => line.instance === instance.id && line.callId === "printing")
  await instance.stop("read")
  return own.map(({ level, text }) => `${level}: ${text}`)
}

describe("LogCapture", () => {
  it("keeps groups, options, tables, counts and times as on a terminal", async () => {
    const lines = await printed(`
      console.group("outer", 1)
      console.log("one\\ntwo")
      console.groupCollapsed()
      console.warn("inner")
      console.groupEnd()
      console.groupEnd()
      console.groupEnd()
      console.dir({ a: { b: { c: 1 } } }, { depth: 0 })
      console.dir({ a: { b: { c: { d: 1 } } } }, { depth: null })
      console.table([{ a: 1, b: "x" }])
      console.count("calls")
      console.time("work")
      console.timeEnd("work")
      console.debug("%s is %d", "six", 6)
      console.assert(1 === 2, "not", "equal")
      console.error({ text: "x".repeat(100), list: [1, 2, 3] })
    `)
    const [time] = lines.splice(7, 1)
    assert.match(time ?? "", /^info: work: [\d.]+ms$/)
    assert.deepStrictEqual(lines, [
      "info: outer 1",
      "info:   one\n  two",
      "warn:     inner",
      "info: { a: [Object] }",
      "info: {\n  a: { b: { c: { d: 1 } } }\n}",
      "info: ┌─────────┬───┬─────┐\n│ (index) │ a │ b   │\n├─────────┼───┼─────┤\n│ 0       │ 1 │ 'x' │\n"
      + "└─────────┴───┴─────┘",
      "info: calls: 1",
      "debug: six is 6",
      "error: Assertion failed: not equal",
      `error: { text: '${"x".repeat(100)}', list: [ 1, 2, 3 ] }`
    ])
  })

  it("joins partial writes and flushes the last line when the call ends", async () => {
    const lines = await printed(`
      process.stdout.write("one ")
      process.stderr.write("other\\n")
      process.stdout.write("line\\nsecond ")
      console.log("half")
      const euro = Buffer.from("€\\n")
      process.stdout.write(euro.subarray(0, 2))
      process.stdout.write(euro.subarray(2))
      process.stdout.write("68656c6c6f0a", "hex")
      await new Promise((resolve) => process.stdout.write("no end", resolve))
    `)
    assert.deepStrictEqual(lines, [
      "error: other",
      "info: one line",
      "info: second half",
      "info: €",
      "info: hello",
      "info: no end"
    ])
  })

  it("captures file descriptor writes and preserves their results", async () => {
    const lines = await printed(`
      const written = fs.writeSync(1, '{"level":30,"msg":"by pino"}\\n')
      const text = Buffer.from("--part of a buffer\\n--")
      fs.writeSync(2, text, 2, text.length - 4)
      await new Promise((resolve, reject) =>
        fs.write(1, "asynchronous\\n", (error, length) => error ? reject(error) : resolve(length)))
      fs.writeFileSync(1, "whole\\n")
      fs.writeFileSync("/dev/stderr", Buffer.from("by name\\n"))
      const stream = fs.createWriteStream("", { fd: 1, autoClose: false })
      await new Promise((resolve) => stream.end("stream\\n", resolve))
      console.log(written)
    `)
    assert.deepStrictEqual(lines, [
      `info: {"level":30,"msg":"by pino"}`,
      "error: part of a buffer",
      "info: asynchronous",
      "info: whole",
      "error: by name",
      "info: stream",
      "info: 29"
    ])
  })

  it("captures Node.js warnings", async () => {
    const lines = await printed(`process.emitWarning("too many", "OddWarning"); await sleep(0)`)
    assert.match(lines.join("\n"), /^error: \(node:\d+\) OddWarning: too many/)
  })

  it("separates the groups and partial lines of concurrent calls", async () => {
    const instance = await pool.start(folder.write(`
      import { setTimeout as sleep } from "node:timers/promises"
      export default async (request) => {
        const { pathname } = new URL(request.url)
        process.stdout.write("from ")
        if (pathname === "/a") console.group()
        await sleep(20)
        process.stdout.write(pathname + "\\n")
        console.log("indented?")
        return new Response()
      }
    `))
    await Promise.all(["a", "b"].map((name) => Calls.call(instance, `/${name}`, { callId: name })))
    await log.until(() => log.seen.filter((line) => line.instance === instance.id).length === 4)
    const of = (callId: string) =>
      log.seen.filter((line) => line.instance === instance.id && line.callId === callId).map(({ text }) => text)
    assert.deepStrictEqual([of("a"), of("b")], [["from /a", "  indented?"], ["from /b", "indented?"]])
  })

  it("captures output printed just before exit or outside a call", async () => {
    const instance = await pool.start(folder.write(`
      process.stdout.write("begun while loading")
      export default () => {
        process.stdout.write("the last words")
        process.exit(0)
      }
    `))
    assert.isUndefined((await log.find("begun while loading")).callId)
    await Calls.call(instance, "/", { callId: "last" })
    assert.strictEqual((await log.find("the last words")).callId, "last")
  })
})
