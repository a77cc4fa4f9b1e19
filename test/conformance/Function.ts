/** The behavior that every handler style must provide. */
import { assert, describe, it } from "@effect/vitest"
import type * as Executor from "../../src/contract/protocol/Executor.ts"
import * as Calls from "../runtime/executor/Calls.ts"

export interface Shape {
  /** A function that behaves like those in `test/fixtures/functions/shapes`. */
  readonly spec: Executor.StartSpec
  /** False if the handler style buffers bodies and cannot detect client disconnects. */
  readonly streams: boolean
}

export interface Room {
  readonly executor: Executor.Executor
  readonly log: ReturnType<typeof Calls.lines>
}

const valuesOf = (reply: Calls.Reply, name: string): ReadonlyArray<string> =>
  reply.headers.filter(([key]) => key.toLowerCase() === name).map(([, value]) => value)

const asked = { origin: "https://shop.example:8443", client: "192.0.2.7", base: "/function/shop" } as const

const bytes = (length: number): Uint8Array => new Uint8Array(length).map((_, index) => index * 31 % 251)

export const suiteWith = (name: string, { spec, streams }: Shape, { executor, log }: Room): void => {
  describe(name, () => {
    let started: Promise<Executor.Instance> | undefined
    const instance = (): Promise<Executor.Instance> => started ??= executor.start(spec)
    const call = async (...[url, changes]: [string, Parameters<typeof Calls.call>[2]?]): Promise<Calls.Reply> =>
      Calls.call(await instance(), url, { ...asked, ...changes })

    it("receives method, path, query, headers, cookies, caller and body, and sets status, headers and cookies", async () => {
      const reply = await call("/echo?a=1&a=%C3%BC+x", {
        method: "PATCH",
        headers: [
          ["host", "10.0.0.1:8080"],
          ["x-two", "1"],
          ["x-two", "2"],
          ["cookie", "c=3; d=4"],
          ["content-type", "text/plain"]
        ],
        body: new TextEncoder().encode("bödy")
      })
      assert.deepStrictEqual([reply.error, reply.status], [undefined, 201])
      assert.deepStrictEqual(valuesOf(reply, "set-cookie"), ["a=1", "b=2; Path=/"])
      assert.deepStrictEqual(valuesOf(reply, "x-kind"), ["echo"])
      assert.match(valuesOf(reply, "content-type").join(), /^application\/json/)
      const told = JSON.parse(reply.body)
      assert.match(told.header, /^1, ?2$/)
      assert.include(["shop.example:8443", "10.0.0.1:8080"], told.host)
      assert.deepStrictEqual(
        { ...told, header: "", host: "" },
        {
          method: "PATCH",
          path: "/echo",
          query: "?a=1&a=%C3%BC+x",
          host: "",
          header: "",
          cookie: "c=3; d=4",
          client: "192.0.2.7",
          body: "bödy"
        }
      )
      assert.isAtLeast(reply.trailer.execMs ?? -1, 0)
    })

    it("handles bodyless and HEAD requests", async () => {
      for (const method of ["GET", "POST", "DELETE", "OPTIONS"]) {
        const { body } = await call("/echo", { method })
        assert.deepInclude(JSON.parse(body), { method, body: "" })
      }
      const head = await call("/echo", { method: "HEAD" })
      assert.deepStrictEqual([head.error, head.status], [undefined, 201])
      assert.deepStrictEqual(valuesOf(head, "x-kind"), ["echo"])
    })

    it("receives a streamed body, with or without a content length", async () => {
      for (const headers of [[], [["content-length", "10"]]] as const) {
        const stream = Calls.open(await instance(), "/echo", { ...asked, method: "POST", headers: [...headers] })
        const reply = Calls.read(stream)
        for (const part of ["one ", "two ", "3."]) {
          stream.write(new TextEncoder().encode(part))
          await new Promise((resolve) => setImmediate(resolve))
        }
        stream.end()
        assert.strictEqual(JSON.parse((await reply).body).body, "one two 3.")
      }
    })

    it("streams its response", async () => {
      assert.strictEqual((await call("/parts")).body, "one,two,three")
    })

    it("round-trips large bodies concurrently", async () => {
      const part = bytes(100_000)
      const whole = Buffer.concat(Array.from({ length: 20 }, () => part))
      const back = async (): Promise<void> => {
        const stream = Calls.open(await instance(), "/back", { ...asked, method: "PUT" })
        const received: Array<Uint8Array> = []
        const done = new Promise<string>((resolve) => {
          stream.onData = (chunk) => {
            received.push(chunk.slice())
            stream.consumed(chunk.length)
          }
          stream.onEnd = () => resolve("whole")
          stream.onError = (_, message) => resolve(message)
        })
        for (let index = 0; index < 20; index++) {
          if (!stream.write(part)) await new Promise<void>((resolve) => stream.onWritable = resolve)
        }
        stream.end()
        assert.strictEqual(await done, "whole")
        assert.isTrue(whole.equals(Buffer.concat(received)))
      }
      await Promise.all(Array.from({ length: 6 }, back))
    })

    it("returns redirects and empty responses", async () => {
      const redirect = await call("/redirect")
      assert.deepStrictEqual([redirect.status, valuesOf(redirect, "location")], [302, ["/elsewhere?x=1"]])
      assert.deepStrictEqual([(await call("/empty")).status, (await call("/empty")).body], [204, ""])
      const unchanged = await call("/unchanged")
      assert.deepStrictEqual([unchanged.status, valuesOf(unchanged, "etag"), unchanged.body], [304, ["\"1\""], ""])
      assert.deepStrictEqual([(await call("/nowhere")).status, (await call("/nowhere")).body], [404, "not here"])
    })

    it("fails only the call that throws, and logs the cause", async () => {
      for (const [path, cause] of [["/throw", /^Error: no luck\n/], ["/reject", /^TypeError: rejected\n/]] as const) {
        const { error, status } = await call(path)
        assert.deepStrictEqual([status, error?.code], [0, "handler-error"])
        assert.match(error?.message ?? "", cause)
      }
      assert.strictEqual((await call("/parts")).status, 200)
    })

    if (streams) {
      it("is notified when the client disconnects", async () => {
        const running = await instance()
        const stream = Calls.open(running, "/wait", asked)
        await log.until((line) => line.instance === running.id && line.text === "waiting")
        stream.cancel()
        await log.until((line) => line.instance === running.id && line.text.startsWith("the caller has gone"))
      })

      it("logs a timeout", async () => {
        const running = await instance()
        const stream = Calls.open(running, "/wait", { ...asked, callId: "late", timeoutMs: 1 })
        await log.until(({ callId, text }) => callId === "late" && text === "waiting")
        stream.cancel()
        const line = await log.until(({ callId, instance, text }) =>
          instance === running.id && callId === "late" && text.startsWith("the call timed out after 1 ms")
        )
        assert.match(line.text, /while waiting for (?:the handler's promise|response\.end)/)
        assert.notInclude(
          log.seen.map(({ callId, text }) => callId === "late" ? "" : text).join(),
          "timed out after"
        )
      })
    }

    it("isolates concurrent calls", async () => {
      const replies = await Promise.all(
        Array.from({ length: 200 }, (_, index) => call(`/echo?${index}`, { method: index % 2 === 0 ? "GET" : "POST" }))
      )
      assert.deepStrictEqual(
        replies.map(({ body }) => JSON.parse(body).query),
        replies.map((_, index) => `?${index}`)
      )
    })
  })
}
